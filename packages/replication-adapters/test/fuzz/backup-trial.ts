/**
 * One run of the backup fuzzer. A group of a random mode takes writes, transactions and expiring values while its nodes are cut
 * off, restarted, wiped and replaced. Backups of any node or store overlap with each other, with the writes and with pruning,
 * on a storage that is slow and sometimes fails. Each restore is compared with the history of the writes. Disasters
 * happen too: files are damaged, and the whole group loses its disks or is restored, and goes on with the same storage.
 *
 * - The latest backup can always be restored, and has every write that any successful backup promised.
 * - A restore to a position, token or time gives the state of that moment, or is refused with `BACKUP_MISSING`.
 * - A damaged file costs only the backups that need it, and pruning never deletes the last whole backup.
 * - A group that has lost its disks is refused, and one that was restored is not, even by release 4, which left no record in a log.
 * - Once the faults are over, a backup of any member's store succeeds, and so does one through any node.
 */
import { memoryStore, type ReplicaStore } from '@quorate/replication-adapters';
import {
  backup,
  type BackupPoint,
  type BackupSource,
  type BackupStorage,
  listBackups,
  pruneBackups,
  restore,
  verifyBackup,
} from '@quorate/replication-adapters/backup';
import { errorCode, seededRandom, sleep } from '@quorate/runtime';
import { copyOf } from '../changing-disk.js';
import { asBackedUpByRelease4, withoutRecordOfRestore } from '../release-4.js';
import { memoryStorage } from '../simulation/history-backups.js';
import { BackupGroup, type Kind, KINDS } from './backup-group.js';
import { DamagedFiles } from './damaged-files.js';
import { restoredState } from './restored-state.js';
import { PAIR, type RestoredState, type Window, type Write, WriteHistory } from './write-history.js';

const STEPS = 60;
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'];
const START_MS = 1_000_000;
const CALL = { timeoutMs: 300 };
/** The reasons for which a backup may be refused while there are faults. */
const REFUSALS =
  /^(STORE_(BEHIND|INCOMPLETE|PARTIAL|CHANGED|DIVERGED)|NOT_(CONFIRMED|CAUGHT_UP|A_MEMBER)|NO_PRIMARY|UNKNOWN_OUTCOME|CLOSED|DISK_FULL)$/;

/** Runs one seed, and returns how often each thing happened. Rejects if a rule is broken. A `plain` run has no transactions or disasters. */
export async function backupTrial(seed: number, { plain = false } = {}): Promise<Record<string, number>> {
  const trial = new Trial(seed, KINDS[seed % KINDS.length] ?? 'primary', plain);
  try {
    await trial.run();
  } catch (error) {
    const steps = trial.steps.join('\n');
    throw new Error(`seed ${String(seed)} (${trial.kind}): ${String(error)}\n${steps}`, { cause: error });
  }
  return trial.counts;
}

class Trial {
  readonly counts: Record<string, number> = {};
  readonly steps: string[] = [];
  readonly #random: () => number;
  readonly #group: BackupGroup;
  readonly #history = new WriteHistory();
  readonly #files = new Map<string, Uint8Array>();
  /** The backups that succeeded, in their order. */
  readonly #backups: (BackupPoint & Window)[] = [];
  readonly #tokens = new Map<string, Write>();
  /** Disks that were replaced, and snapshots of disks. An operator may back up one by mistake. */
  readonly #oldStores: ReplicaStore[] = [];
  readonly #background: Promise<unknown>[] = [];
  readonly #hasOneOrder: boolean;
  readonly #damage: DamagedFiles;
  /** Every later backup must have the writes that were acknowledged by this time. */
  #promisedMs = 0;
  /** The times between the loss of a group and the start of the restored one. */
  readonly #outages: Window[] = [];
  /** When each restored group began, by its origin. */
  readonly #restoredAtMs = new Map<string | undefined, number>();
  #isCalm = false;
  /** A store of an earlier group came when no point was readable. The storage may be that group's now, and ours needs a new one. */
  #isTakenOver = false;
  #names = 5;

  constructor(
    private readonly seed: number,
    readonly kind: Kind,
    private readonly isPlain: boolean,
  ) {
    this.#random = seededRandom(seed);
    this.#damage = new DamagedFiles(this.#files, this.#random);
    this.#group = new BackupGroup(kind, { seed, startMs: START_MS, size: kind === 'ring' ? 5 : 3 });
    this.#hasOneOrder = kind === 'primary' || kind === 'consensus';
  }

  async run(): Promise<void> {
    const group = this.#group;
    await group.settled(this.#converge());
    for (let step = 0; step < STEPS; step++) {
      // The group's time stands still during a restore.
      if (this.#random() < 0.05) await this.#checkRestore();
      if (!this.isPlain && this.#random() < 0.035) await this.#disaster();
      await group.settled(this.#step().then(() => sleep(group.runtime, 2 + this.#random() * 30)));
    }
    await group.settled(Promise.all(this.#background));
    await this.#checkLatest(1);
    for (let left = 2; left > 0; left--) await this.#checkRestore();
    this.#isCalm = true;
    await group.settled(this.#converge());
    const id = this.#pick(group.members);
    if (this.kind !== 'ring') await group.settled(this.#backUp(`data of ${id}`, group.at(id).data));
    await group.settled(this.#backUp(id, group.at(id).node));
    if (!this.isPlain) await group.settled(this.#verifyAfterWrite(group.at(id).node));
    // By now the group has forgotten deletions that the old stores never had.
    for (const old of this.#oldStores.slice(-2)) await group.settled(this.#backUp('an old store', old));
    await this.#checkLatest(this.#pick([1, group.members.length]));
  }

  async #step(): Promise<void> {
    const group = this.#group;
    const choices: (readonly [weight: number, action: () => unknown])[] = [
      [50, () => this.#write()],
      [this.#hasOneOrder && !this.isPlain ? 15 : 0, () => this.#transact()],
      [14, () => this.#inBackground(this.#backUpAny())],
      [3, () => this.#inBackground(this.#prune())],
      [6, () => sleep(group.runtime, this.#random() * 1_500)],
      [4, () => this.#partition()],
      [5, () => this.#heal()],
      [2, () => this.#restart()],
      [3, () => this.#snapshotDisk()],
      [1.5, () => this.#replaceDisk()],
      [1, () => this.#changeMembers()],
    ];
    let left = this.#random() * choices.reduce((sum, [weight]) => sum + weight, 0);
    await choices.find(([weight]) => (left -= weight) < 0)?.[1]();
  }

  async #write(keys = KEYS): Promise<void> {
    const { runtime, running } = this.#group;
    const [id, { node }] = this.#pick([...running]);
    const [key, what] = [this.#pick(keys), this.#random()];
    const beganMs = runtime.now();
    const value = what < 0.3 ? undefined : this.#history.writes.length;
    const expiresAtMs = what < 0.8 ? undefined : beganMs + this.#pick([400, 1_500, 3_600_000]);
    const write: Write = { key, value, expiresAtMs, beganMs, ackedMs: Infinity };
    this.#history.writes.push(write);
    const expiresAt = expiresAtMs === undefined ? null : new Date(expiresAtMs);
    try {
      const { token } = await (value === undefined
        ? node.delete(key, CALL)
        : node.write(key, value, { ...CALL, expiresAt }));
      write.ackedMs = runtime.now();
      if (this.kind === 'primary') this.#tokens.set(token, write);
      this.#note('write', `${id} ${key}=${String(value)} until ${String(expiresAtMs)}`);
    } catch (error) {
      this.#note('failed write', `${id} ${key}=${String(value)} ${String(errorCode(error))}`);
    }
  }

  async #transact(): Promise<void> {
    const { runtime, running } = this.#group;
    const [id, { node }] = this.#pick([...running]);
    const keys = new Set([...this.#pick([PAIR, []]), this.#pick(KEYS), this.#pick(KEYS)]);
    const writes = [...keys].map((key): Write => {
      const value = KEYS.includes(key) && this.#random() < 0.2 ? undefined : this.#history.writes.length;
      return { key, value, expiresAtMs: undefined, beganMs: runtime.now(), ackedMs: Infinity };
    });
    this.#history.writes.push(...writes);
    const steps = writes.map(({ key, value }) =>
      value === undefined
        ? ({ type: 'delete', key } as const)
        : ({ type: 'write', key, value, expiresAt: null } as const),
    );
    const result = await node.transact(steps, CALL).catch(() => undefined);
    if (result !== undefined) for (const write of writes) write.ackedMs = runtime.now();
    this.#note(result === undefined ? 'failed transaction' : 'transaction', `${id} ${JSON.stringify(steps)}`);
  }

  async #verifyAfterWrite(node: BackupSource): Promise<void> {
    await this.#write();
    await verifyBackup(memoryStorage(this.#files), node);
  }

  async #disaster(): Promise<void> {
    const group = this.#group;
    await group.settled(Promise.all(this.#background));
    const whole = this.#wholeBackups();
    if (whole.length === 0) return;
    const what = this.#random();
    if (what < 0.5) await this.#damageFile();
    else if (what < 0.7) await group.settled(this.#loseAllDisks());
    else {
      const { position } = this.#pick(whole);
      const state = await this.#compare(position, ({ series }) => this.#windowOf({ series, position }));
      if (state !== undefined) await group.settled(this.#restoreGroup(position, state));
    }
  }

  #wholeBackups(): (BackupPoint & Window)[] {
    return this.#backups.filter((one) => this.#damage.isWhole(one));
  }

  async #damageFile(): Promise<void> {
    const storage = memoryStorage(this.#files);
    this.#note('damaged file', String(this.#damage.damageOne()));
    const [whole, listed] = [this.#wholeBackups(), await listBackups(storage)];
    this.#promisedMs = whole.at(-1)?.fromMs ?? 0;
    if (whole.length === 0) return;
    const made = this.#pick(whole);
    if (!listed.some(({ series, position }) => series === made.series && position === made.position))
      throw new Error(`${made.position} is whole, and not listed`);
    await this.#compare(made.position, ({ series }) => this.#windowOf({ ...made, series }));
    if (this.#random() < 0.5) return;
    await this.#group.settled(this.#prune());
    if (!(await listBackups(storage)).some((one) => this.#damage.isWhole(one)))
      throw new Error('pruning has left no whole backup');
  }

  /** The group runs on empty disks for a while, and the nightly job tries to back it up. */
  async #loseAllDisks(): Promise<void> {
    const group = this.#group;
    await this.#converge();
    const putBack = await group.removeDisks();
    await this.#converge();
    const { node, data } = group.at(this.#pick(group.members));
    for (let left = this.#pick([0, 1, 40]); left > 0; left--) await node.write('stranger', left);
    const options = { runtime: group.runtime, full: this.#random() < 0.5 };
    const code = await backup(this.#pick([node, data]), memoryStorage(this.#files), options).then(
      () => 'accepted',
      errorCode,
    );
    this.#note(`group without its disks ${String(code)}`, '');
    if (!/^(WRONG_GROUP|STORE_(BEHIND|INCOMPLETE|PARTIAL))$/.test(String(code)))
      throw new Error(`the backup of a new group was not refused: ${String(code)}`);
    await putBack();
    await this.#converge();
  }

  /** Replaces the group with a restored one, whose first backup must succeed. `state` is the content of that position. */
  async #restoreGroup(to: string, state: RestoredState): Promise<void> {
    const group = this.#group;
    const { runtime } = group;
    await sleep(runtime, 2);
    const [id, store, fromMs] = [this.#pick(group.members), memoryStore(), runtime.now()];
    await group.removeDisks();
    if (this.kind === 'consensus') await this.#converge();
    else group.stores.set(id, store);
    const [storage, data] = [memoryStorage(this.#files), group.running.get(id)?.data ?? store];
    // Only a value that stays as it was restored is sure to show a restore by release 4.
    const [kept] = [...state.items].find(([, { expiresAtMs }]) => expiresAtMs === undefined) ?? [];
    const isByRelease4 = 'propose' in data && kept !== undefined && this.#random() < 0.6;
    if (isByRelease4) await asBackedUpByRelease4(storage);
    await restore(storage, isByRelease4 ? withoutRecordOfRestore(data) : data, { to, runtime });
    await this.#converge();
    this.#history.restart([...KEYS, ...PAIR], state, fromMs, runtime.now() - 1);
    this.#outages.push({ fromMs, toMs: runtime.now() });
    this.#note(isByRelease4 ? 'log restored by release 4' : 'restored group', to);
    for (let left = isByRelease4 ? this.#pick([0, 1, 20]) : 0; left > 0; left--) {
      await sleep(runtime, 2);
      await this.#write(KEYS.filter((key) => key !== kept));
    }
    this.#isCalm = true;
    await this.#backUp(id, group.at(id).node);
    this.#restoredAtMs.set(this.#backups.at(-1)?.origin, fromMs);
    this.#isCalm = false;
  }

  #backUpAny(): Promise<void> {
    const { running, stores } = this.#group;
    const what = this.#random();
    if (what < 0.2 && this.#oldStores.length > 0) {
      const old = this.#pick(this.#oldStores);
      return this.#backUp(`old store ${String(this.#oldStores.indexOf(old))}`, old);
    }
    if (what < 0.45 && stores.size > 0) {
      const [id, store] = this.#pick([...stores]);
      return this.#backUp(`store of ${id}`, store);
    }
    const [id, { node }] = this.#pick([...running]);
    return this.#backUp(id, node);
  }

  async #backUp(name: string, source: BackupSource): Promise<void> {
    const { runtime } = this.#group;
    // An increment does not read the earlier data, so only a full backup is sure to leave the damage behind.
    const full = this.#random() < 0.25 || (this.#isCalm && this.#damage.hasAny({ onlyLast: false }));
    const beganMs = runtime.now();
    const isOld = this.#oldStores.includes(source as ReplicaStore);
    const isOfEarlierGroup = isOld && this.#outages.length > 0;
    this.#isTakenOver ||= isOfEarlierGroup && !this.#damage.hasReadablePoint();
    try {
      const point = await backup(source, this.#unreliableStorage(), { runtime, full, timeoutMs: 600 });
      const fromMs = Math.max(this.#promisedMs, 'status' in source ? beganMs : 0);
      if (this.#damage.isWhole(point)) this.#promisedMs = fromMs;
      this.#backups.push({ ...point, fromMs, toMs: runtime.now() });
      this.#note(
        `backup of a ${String(point.scope)}`,
        `${name} since ${String(beganMs)}: ${point.series} ${point.position}`,
      );
    } catch (error) {
      const isForeign = (isOfEarlierGroup || this.#isTakenOver) && errorCode(error) === 'WRONG_GROUP';
      if (isForeign && this.#isCalm && !isOld) {
        this.#files.clear();
        this.#isTakenOver = false;
        this.#note('new storage', name);
        return this.#backUp(name, source);
      }
      if ((this.#isCalm && !isOld) || !(isForeign || REFUSALS.test(String(errorCode(error))))) throw error;
      this.#note(`refused backup ${String(errorCode(error))}`, `${name} since ${String(beganMs)}`);
    }
  }

  async #prune(): Promise<void> {
    const keep = this.#pick([1, 1, 2]);
    await pruneBackups(this.#unreliableStorage(), { keep, runtime: this.#group.runtime }).catch(
      (error: unknown) => {
        if (errorCode(error) !== 'DISK_FULL') throw error;
      },
    );
    this.#note('pruning', `keep ${String(keep)}`);
  }

  /** Calls take time, and a few changes fail before or after they took effect. */
  #unreliableStorage(): BackupStorage {
    const storage = memoryStorage(this.#files);
    const maxMs = this.#pick([1, 10, 60]);
    const slowly = <T>(call: () => Promise<T>): Promise<T> =>
      sleep(this.#group.runtime, this.#random() * maxMs).then(call);
    const change = async (name: string, call: () => Promise<void>): Promise<void> => {
      const fails = !this.#isCalm && !name.startsWith('lock/') && this.#random() < 0.03;
      if (!fails || this.#random() < 0.5) await slowly(call);
      if (fails) throw Object.assign(new Error('the storage failed'), { code: 'DISK_FULL' });
    };
    return {
      get: (name) => slowly(() => storage.get(name)),
      list: () => slowly(() => storage.list()),
      put: (name, bytes) => change(name, () => storage.put(name, bytes)),
      delete: (name) => change(name, () => storage.delete(name)),
    };
  }

  #partition(): void {
    const side = [this.#pick(this.#group.members)];
    if (this.kind === 'ring' && this.#random() < 0.3) side.push(this.#pick(this.#group.members));
    this.#group.heal();
    this.#group.partition(side);
    this.#note('partition', side.join());
  }

  #heal(): void {
    this.#group.heal();
    this.#note('heal', '');
  }

  async #restart(): Promise<void> {
    const id = this.#pick(this.#group.members);
    await this.#group.stop(id);
    await this.#group.start(id);
    this.#note('restart', id);
  }

  async #snapshotDisk(): Promise<void> {
    if (this.kind === 'consensus') return;
    const [id, store] = this.#pick([...this.#group.stores]);
    this.#note('snapshot of a disk', `${id} as old store ${String(this.#oldStores.length)}`);
    this.#oldStores.push(await copyOf(store));
  }

  /** A member of a replicated log cannot get an empty disk under its old name. */
  async #replaceDisk(): Promise<void> {
    if (this.kind === 'consensus') return this.#changeMembers();
    const group = this.#group;
    await this.#converge();
    const id = this.#pick(group.members);
    await group.stop(id);
    this.#note('new disk', `${id}, before old store ${String(this.#oldStores.length)}`);
    this.#oldStores.push(group.stores.get(id) ?? memoryStore());
    group.stores.delete(id);
    await group.start(id);
  }

  /** Replaces a member, while writes and backups go on. */
  async #changeMembers(): Promise<void> {
    const group = this.#group;
    await this.#converge();
    const [added, removed] = [`n${String(++this.#names)}`, this.#pick(group.members)];
    await group.start(added);
    this.#note('member change', `${added} for ${removed}`);
    const change = { add: [added], remove: [removed] };
    const state = { isOver: false };
    const insist = async (): Promise<void> => {
      for (let attempt = 0; ; attempt++) {
        try {
          group.members = await group.at(this.#pick(group.members)).node.changeMembers(change);
          return;
        } catch (error) {
          if (attempt > 100) throw error;
          await sleep(group.runtime, 50);
        }
      }
    };
    const changing = insist().finally(() => (state.isOver = true));
    changing.catch(() => undefined);
    for (let left = 4; left > 0 && !state.isOver; left--) {
      if (this.#random() < 0.5) await this.#write();
      else this.#inBackground(this.#backUpAny());
      await sleep(group.runtime, 2 + this.#random() * 100);
    }
    await changing;
    await group.stop(removed);
    this.#note('changed members', group.members.join());
  }

  /** Ends the faults, and waits until the members have exchanged their writes, so that one of them may be lost. */
  async #converge(): Promise<void> {
    const group = this.#group;
    group.heal();
    await Promise.all(group.members.filter((id) => !group.running.has(id)).map((id) => group.start(id)));
    do await sleep(group.runtime, 1_500);
    while (group.members.some((id) => !group.at(id).node.status().complete));
  }

  async #checkLatest(size: number): Promise<void> {
    if (this.#backups.length === 0) return;
    await this.#compare(
      undefined,
      () => ({ fromMs: this.#promisedMs, toMs: this.#group.runtime.now() }),
      size,
    );
  }

  async #checkRestore(): Promise<unknown> {
    const what = this.#random();
    if (what < 0.35 || this.#backups.length === 0) return this.#checkLatest(1);
    const { position, at } = this.#pick(this.#backups);
    if (what < 0.55) return this.#compare(position, ({ series }) => this.#windowOf({ series, position }));
    if (what < 0.7 && this.#tokens.size > 0) {
      const [token, { ackedMs }] = this.#pick([...this.#tokens]);
      return this.#compare(token, () => ({ fromMs: ackedMs + 1, toMs: ackedMs + 1 }));
    }
    const toMs = Math.floor(at.getTime() - this.#random() * this.#pick([0, 200, 3_000]));
    if (this.#outages.some((outage) => toMs >= outage.fromMs && toMs <= outage.toMs)) return undefined;
    return this.#compare(new Date(toMs), (result) => {
      const first = this.#backups.find(({ series }) => series === result.series);
      if (!this.#hasOneOrder && toMs < (this.#restoredAtMs.get(first?.origin) ?? 0))
        throw new Error(`${result.series} is of a group that did not exist at ${String(toMs)}`);
      if (result.scope !== 'group') return { fromMs: 0, toMs };
      // A snapshot stands for all the times at which it ran.
      if (this.kind === 'primary') return { fromMs: toMs, toMs };
      if (this.kind === 'consensus') return this.#windowOf(result);
      // Without a primary, a restored store ends with one more entry, which gives it a new name.
      const position = result.position.replace(/\d+$/, (seq) => String(Number(seq) - 1));
      return this.#windowOf({ series: result.series, position });
    });
  }

  /** The promise of a backup. One whose call failed after its last file was stored has promised nothing. */
  #windowOf({ series, position }: Pick<BackupPoint, 'series' | 'position'>): Window {
    const made = this.#backups.findLast((one) => one.series === series && one.position === position);
    return made ?? { fromMs: 0, toMs: this.#group.runtime.now() };
  }

  async #compare(
    to: string | Date | undefined,
    windowOf: (result: Pick<BackupPoint, 'series' | 'position' | 'scope'>) => Window,
    size = 1,
  ): Promise<RestoredState | undefined> {
    const { kind, seed } = this;
    const target = to instanceof Date ? 'time' : to === undefined ? 'latest' : 'position';
    const restoring = { kind, seed, nowMs: this.#group.runtime.now(), size, to };
    const state = await restoredState(memoryStorage(this.#files), restoring).catch((error: unknown) => {
      if (!this.#mayRefuse(to, errorCode(error))) throw error;
      return undefined;
    });
    const place = `${String(to?.valueOf())}: ${String(state?.series)} ${String(state?.position)} ${String(state?.scope)}`;
    this.#note(`${state === undefined ? 'refused ' : ''}restore to ${target}`, place);
    if (
      state &&
      typeof to === 'string' &&
      !this.#hasOneOrder &&
      !this.#damage.seriesEndingAt(to).includes(state.series)
    )
      throw new Error(`${state.series} has no backup at ${to}`);
    const mismatch = state && this.#history.findMismatch(state, windowOf(state), this.#hasOneOrder);
    if (mismatch !== undefined) throw new Error(mismatch);
    return state;
  }

  #mayRefuse(to: string | Date | undefined, code: unknown): boolean {
    // Without a primary, a position stands for the latest series that has it.
    const isOwed = ({ series, position }: BackupPoint): boolean =>
      position === to &&
      (this.#hasOneOrder || this.#damage.seriesEndingAt(position).every((other) => other <= series));
    if (this.#wholeBackups().some(isOwed)) return false;
    if (code === 'BACKUP_CORRUPT') return this.#damage.hasAny({ onlyLast: to === undefined });
    return to !== undefined && code === 'BACKUP_MISSING';
  }

  /** The run waits for the work at its end, and fails with it. */
  #inBackground(work: Promise<unknown>): void {
    work.catch(() => undefined);
    this.#background.push(work);
  }

  #note(what: string, details: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
    this.steps.push(`${String(this.#group.runtime.now())} ${what} ${details}`);
  }

  #pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.#random() * items.length)] as T;
  }
}
