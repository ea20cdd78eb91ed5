/*
 * The fault model of a disk.
 *
 * Later reads see a write at once, but it is volatile until a sync of its file resolves. When the machine crashes, each
 * unsynced sector (`sectorBytes`) is kept or lost independently, so writes are torn and reordered within a file. The same
 * applies to the file's length. Names that were created, renamed or removed since the last sync of their directory are kept
 * individually (`names: 'any'`, which is all that POSIX promises) or as a prefix (`names: 'ordered'`, like a journaled file
 * system). Directories are permanent once created. If only the process ends, nothing is lost. In both cases each call in
 * progress either took effect or did not, and its writes are volatile.
 *
 * Calls can fail with EIO and change nothing (`failing`, `errors`). A failed sync marks some sectors as clean that never
 * reached the platter, so a later successful sync does not make them durable (A. Rebello et al., "Can Applications Recover
 * from fsync Failures?", 2020). Writes reject with ENOSPC and write nothing if the disk is full (`capacityBytes`, `full`).
 * `flipBit` damages data on the platter. Calls take `minDelayMs` to `maxDelayMs`, times `slowdown`; those of an ended
 * process never settle.
 */
import type { DirectoryLock, FileHandle, FileSystem } from '@quorate/durable-log';
import { StorageLockedError } from '@quorate/durable-log';
import {
  asError,
  choiceOption,
  integerOption,
  numberOption,
  optionNames,
  QuorateError,
  seededRandom,
} from '@quorate/runtime';
import type { Owner } from './core/scheduler.js';
import { Inode } from './core/inode.js';

/** Options of a {@link SimDisk}. */
export interface DiskOptions {
  /** Shortest time of a call, in milliseconds. @defaultValue 0.02 */
  readonly minDelayMs?: number;
  /** Longest time of a call, in milliseconds. @defaultValue 1 */
  readonly maxDelayMs?: number;
  /** Bytes that all files together may take. @defaultValue 2^53 - 1 */
  readonly capacityBytes?: number;
  /** The unit that a crash keeps or loses as a whole, in bytes. 1 tears writes at any byte. @defaultValue 512 */
  readonly sectorBytes?: number;
  /** The unsynced name changes that a crash keeps: any of them, or a prefix. @defaultValue 'any' */
  readonly names?: 'any' | 'ordered';
}

/** The names of {@link DiskOptions}. */
export const DISK_OPTIONS = {
  minDelayMs: true,
  maxDelayMs: true,
  capacityBytes: true,
  sectorBytes: true,
  names: true,
} as const;

/** Temporary faults of a disk. */
export interface DiskFaults {
  /** Share of calls that fail with `EIO` and change nothing, from 0 to 1. */
  readonly errors?: number;
  /** Share of file syncs that fail with `EIO` and forget some of the sectors, from 0 to 1. */
  readonly syncErrors?: number;
  /** Whether writes fail with `ENOSPC`. */
  readonly full?: boolean;
  /** The factor by which calls take longer, at least 1. */
  readonly slowdown?: number;
}

/** A call to the file system, as {@link SimDisk.intercept} sees it. */
export interface DiskCall {
  readonly what:
    | 'close'
    | 'lock'
    | 'mkdir'
    | 'open'
    | 'read'
    | 'readdir'
    | 'rename'
    | 'size'
    | 'sync'
    | 'sync directory'
    | 'unlink'
    | 'unlock'
    | 'write';
  /** The file or directory. */
  readonly path: string;
  /** The number of earlier calls on this disk. */
  readonly number: number;
}

/** An error of the simulated file system. `code` is that of `node:fs`, such as `ENOENT`, `EIO` or `ENOSPC`. */
export class SimDiskError extends QuorateError {
  static override readonly brand: string = '@quorate/simulator#SimDiskError';
}

/** The surroundings that a disk needs. */
export interface DiskWorld {
  readonly random: () => number;
  /** Does the work after the delay, if the process still lives. */
  after(delayMs: number, owner: Owner, what: string, work: () => void): void;
  wrote(bytes: Uint8Array): void;
}

interface NameChange {
  readonly directory: string;
  apply(names: Map<string, Inode>): void;
}

/** Calls that change something, so they may have taken effect when their process ended. */
const CHANGING: ReadonlySet<DiskCall['what']> = new Set(['open', 'rename', 'unlink', 'write']);

/** The disk of one node. It outlives the node's crashes. */
export class SimDisk {
  /** While true, every call except a close rejects with `EIO`. */
  failing = false;
  /** The capacity for all files together, in bytes. */
  capacityBytes: number;
  /** The number of successful file syncs. */
  syncs = 0;
  readonly #delays: { readonly min: number; readonly max: number };
  readonly #sectorBytes: number;
  readonly #ordered: boolean;
  #calls = 0;
  #names = new Map<string, Inode>();
  #durable = new Map<string, Inode>();
  #pending: NameChange[] = [];
  readonly #locks = new Map<string, Owner>();
  readonly #underWay = new Set<() => unknown>();
  #disturbances: readonly DiskFaults[] = [];
  readonly #hooks = new Set<(call: DiskCall) => string | undefined>();

  /** @internal */
  constructor(
    private readonly world: DiskWorld,
    readonly id: string,
    options: DiskOptions,
  ) {
    const min = numberOption('minDelayMs', options.minDelayMs ?? 0.02);
    this.#delays = { min, max: numberOption('maxDelayMs', options.maxDelayMs ?? Math.max(1, min), { min }) };
    this.capacityBytes = integerOption('capacityBytes', options.capacityBytes ?? Number.MAX_SAFE_INTEGER);
    this.#sectorBytes = integerOption('sectorBytes', options.sectorBytes ?? 512, { min: 1 });
    this.#ordered = choiceOption('names', options.names ?? 'any', ['any', 'ordered']) === 'ordered';
  }

  /** The size of all files together, in bytes. */
  get usedBytes(): number {
    let used = 0;
    for (const { size } of new Set(this.#names.values())) used += size;
    return used;
  }

  /** The number of calls, including refused ones. */
  get calls(): number {
    return this.#calls;
  }

  /** The names of all files, sorted. */
  files(): string[] {
    return [...this.#names.keys()].sort();
  }

  /** Returns a copy of a file as its readers see it. Throws `ENOENT` if there is none. */
  content(path: string): Uint8Array {
    return Uint8Array.from(this.#inode(path).content);
  }

  /** Flips one bit of a file, on the platter and for readers. Throws `ENOENT` if there is none. */
  flipBit(path: string, bit: number): void {
    const inode = this.#inode(path);
    inode.flip(integerOption('bit', bit, { max: inode.size * 8 - 1 }));
  }

  /** Applies faults until the returned function is called. If several overlap, the worst applies. */
  disturb(faults: DiskFaults): () => void {
    numberOption('errors', faults.errors ?? 0, { max: 1 });
    numberOption('syncErrors', faults.syncErrors ?? 0, { max: 1 });
    numberOption('slowdown', faults.slowdown ?? 1, { min: 1 });
    const one = { ...faults };
    this.#disturbances = [...this.#disturbances, one];
    return () => {
      this.#disturbances = this.#disturbances.filter((other) => other !== one);
    };
  }

  /**
   * Calls `look` before every call is carried out. If it returns a code, the call fails with that code and changes
   * nothing, except that a `sync` forgets sectors as the fault model describes. `look` may also end the process; then
   * the call was in progress. Returns a function that removes `look`.
   */
  intercept(look: (call: DiskCall) => string | undefined): () => void {
    this.#hooks.add(look);
    return () => void this.#hooks.delete(look);
  }

  /** Ends all faults. Damage to files stays. */
  heal(): void {
    this.failing = false;
    this.#disturbances = [];
    this.#hooks.clear();
  }

  /** Applies the end of the process. @internal */
  loseProcess(): void {
    this.#locks.clear();
    for (const effect of this.#underWay) {
      if (this.world.random() >= 0.5) continue;
      try {
        effect();
      } catch {
        // The call would have been refused, and its caller is gone.
      }
    }
    this.#underWay.clear();
  }

  /** Applies the loss of power. @internal */
  losePower(): void {
    const { random } = this.world;
    this.loseProcess();
    const prefix = Math.floor(random() * (this.#pending.length + 1));
    for (const [at, change] of this.#pending.entries()) {
      if (this.#ordered ? at < prefix : random() < 0.5) change.apply(this.#durable);
    }
    this.#pending = [];
    for (const inode of new Set([...this.#names.values(), ...this.#durable.values()]))
      inode.losePower(random);
    this.#names = new Map(this.#durable);
  }

  /** The file system as one process sees it. @internal */
  mount(owner: Owner): FileSystem {
    const call = <T>(what: DiskCall['what'], path: string, work: () => T, failed?: () => void): Promise<T> =>
      this.#call(owner, what, path, work, failed);
    const open = (path: string, inode: Inode): FileHandle => ({
      size: () => call('size', path, () => inode.size),
      read: (into, position) => call('read', path, () => inode.read(into, position)),
      write: (bytes, position) => call('write', path, () => this.#write(inode, bytes, position)),
      sync: () => {
        const sync = (): void => {
          inode.sync();
          this.syncs++;
        };
        return call('sync', path, sync, () => inode.failSync(this.world.random));
      },
      close: () => call('close', path, () => undefined),
    });
    return {
      mkdir: (path) => call('mkdir', path, () => undefined),
      readdir: (path) =>
        call('readdir', path, () =>
          this.files()
            .filter((name) => parent(name) === path)
            .map((name) => name.slice(path.length + 1)),
        ),
      open: (path, mode) =>
        call('open', path, () => {
          if (mode === 'must-exist') return open(path, this.#inode(path));
          const there = this.#names.get(path);
          if (there !== undefined) {
            there.resize(0);
            return open(path, there);
          }
          const inode = new Inode(this.#sectorBytes);
          this.#change(parent(path), (names) => void names.set(path, inode));
          return open(path, inode);
        }),
      rename: (from, to) =>
        call('rename', from, () => {
          const inode = this.#inode(from);
          this.#change(parent(to), (names) => {
            names.delete(from);
            names.set(to, inode);
          });
        }),
      unlink: (path) =>
        call('unlink', path, () => {
          this.#inode(path);
          this.#change(parent(path), (names) => void names.delete(path));
        }),
      syncDirectory: (path) =>
        call('sync directory', path, () => {
          for (const change of this.#pending) if (change.directory === path) change.apply(this.#durable);
          this.#pending = this.#pending.filter(({ directory }) => directory !== path);
        }),
      lock: (directory) =>
        call('lock', directory, (): DirectoryLock => {
          if (this.#locks.get(directory)?.alive === true) throw new StorageLockedError(directory);
          this.#locks.set(directory, owner);
          return {
            release: () =>
              call('unlock', directory, () => {
                if (this.#locks.get(directory) === owner) this.#locks.delete(directory);
              }),
          };
        }),
    };
  }

  #call<T>(
    owner: Owner,
    what: DiskCall['what'],
    path: string,
    work: () => T,
    failed: (() => void) | undefined,
  ): Promise<T> {
    const { min, max } = this.#delays;
    const slowest = Math.max(...this.#disturbances.map(({ slowdown }) => slowdown ?? 1), 1);
    const delayMs = (min + this.world.random() * (max - min)) * slowest;
    return new Promise((resolve, reject) => {
      const changes = CHANGING.has(what) && owner.alive;
      if (changes) this.#underWay.add(work);
      this.world.after(delayMs, owner, `disk ${what}`, () => {
        try {
          const code = this.#refusal({ what, path, number: this.#calls++ });
          // `look` may have ended the process.
          if (!owner.alive) return;
          this.#underWay.delete(work);
          if (code !== undefined) {
            if (code !== 'ENOSPC') failed?.();
            throw new SimDiskError(code, `${what} of ${path} on the disk of ${this.id}`);
          }
          resolve(work());
        } catch (error) {
          reject(asError(error));
        }
      });
    });
  }

  /** Returns the error code of a call that fails. */
  #refusal(call: DiskCall): string | undefined {
    let code: string | undefined;
    for (const look of this.#hooks) code ??= look(call);
    if (code !== undefined || call.what === 'close') return code;
    if (this.failing) return 'EIO';
    for (const { errors = 0, syncErrors = 0, full = false } of this.#disturbances) {
      if (full && call.what === 'write') return 'ENOSPC';
      if (errors > 0 && this.world.random() < errors) return 'EIO';
      if (call.what === 'sync' && syncErrors > 0 && this.world.random() < syncErrors) return 'EIO';
    }
    return undefined;
  }

  #write(inode: Inode, bytes: Uint8Array, position: number): void {
    const grows = Math.max(0, position + bytes.length - inode.size);
    if (grows > 0 && this.usedBytes + grows > this.capacityBytes) {
      throw new SimDiskError('ENOSPC', `${String(bytes.length)} bytes on the disk of ${this.id}`);
    }
    inode.write(bytes, position);
    this.world.wrote(bytes);
  }

  #inode(path: string): Inode {
    const inode = this.#names.get(path);
    if (inode === undefined)
      throw new SimDiskError('ENOENT', `no such file: ${path} on the disk of ${this.id}`);
    return inode;
  }

  #change(directory: string, apply: (names: Map<string, Inode>) => void): void {
    apply(this.#names);
    this.#pending.push({ directory, apply });
  }
}

/** A standalone disk, without nodes and without time. */
export interface StandaloneDisk {
  readonly disk: SimDisk;
  /** Returns the file system for a new process; the previous process has ended. */
  mount(): FileSystem;
  /** Ends the process: its calls never settle. */
  kill(): void;
  /** Ends the process and the machine, and loses data as the fault model describes. */
  losePower(): void;
}

/**
 * Creates a standalone disk. Each call is carried out in its own promise callback, in the order of the calls. For tests
 * of storage that need no nodes, network or time.
 */
export function createSimDisk(options: DiskOptions & { readonly seed: number }): StandaloneDisk {
  optionNames('createSimDisk', options, { ...DISK_OPTIONS, seed: true });
  const random = seededRandom(options.seed);
  let owner: Owner = { alive: false, paused: false, held: [] };
  const disk = new SimDisk(
    {
      random,
      wrote: () => undefined,
      after: (_delayMs, process, _what, work) =>
        void Promise.resolve().then(() => {
          if (process.alive) work();
        }),
    },
    'disk',
    options,
  );
  return {
    disk,
    mount() {
      if (owner.alive) this.kill();
      owner = { alive: true, paused: false, held: [] };
      return disk.mount(owner);
    },
    kill() {
      owner.alive = false;
      disk.loseProcess();
    },
    losePower() {
      owner.alive = false;
      disk.losePower();
    },
  };
}

function parent(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')));
}
