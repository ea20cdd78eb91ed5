import { type ChildProcess, spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { randomId, sleep, systemRuntime } from '@quorate/runtime';
import { claimPorts, compiled, service } from '@quorate/testing';
import type { CoreName } from '../src/node/cores.ts';
import { type LinkName, needsBroker } from '../src/node/links.ts';

const READY_WITHIN_MS = 60_000;
const STOP_WITHIN_MS = 6_000;

interface Running {
  readonly child: ChildProcess;
  readonly exited: Promise<void>;
  /** Whether the process is meant to end. */
  ending: boolean;
}

/** Something happened to a node's process. */
export interface ProcessEvent {
  readonly id: string;
  readonly type: 'up' | 'killed' | 'ended';
  readonly pid: number;
}

/** Options of {@link Cluster.start}. */
export interface ClusterOptions {
  readonly ids?: readonly string[];
  readonly core?: CoreName;
  /** The broker is found or started, if the link needs one. */
  readonly link?: LinkName;
}

/** Three nodes as processes. They end when this process ends, for whatever reason. */
export class Cluster implements AsyncDisposable {
  readonly #running = new Map<string, Running>();
  readonly #printed = new Map<string, string[]>();
  readonly #secret = randomId(systemRuntime);
  /** Called when something happens to a process. */
  onEvent: (event: ProcessEvent) => void = () => {};
  readonly directory: string;
  readonly core: CoreName;
  /** The flags that say how the nodes talk to each other. */
  private readonly linkFlags: readonly string[];
  /** The HTTP address of each node. */
  readonly urls: ReadonlyMap<string, string>;
  private readonly addresses: ReadonlyMap<string, string>;

  private constructor(
    directory: string,
    core: CoreName,
    linkFlags: readonly string[],
    urls: ReadonlyMap<string, string>,
    addresses: ReadonlyMap<string, string>,
  ) {
    this.directory = directory;
    this.core = core;
    this.linkFlags = linkFlags;
    this.urls = urls;
    this.addresses = addresses;
  }

  /** Starts the nodes `ids`, each with a folder of its own below `directory`. */
  static async start(
    directory: string,
    { ids = ['a', 'b', 'c'], core = 'raft', link = 'tcp' }: ClusterOptions = {},
  ): Promise<Cluster> {
    const linkFlags = ['--link', link, ...(needsBroker(link) ? ['--broker', await service(link)] : [])];
    const ports = await claimPorts(
      5_100,
      Array.from({ length: 2 * ids.length }, (_, at) => at + 1),
    );
    const at = (offset: number, scheme: string): Map<string, string> =>
      new Map(ids.map((id, n) => [id, `${scheme}127.0.0.1:${String(ports[offset + n])}`]));
    const cluster = new Cluster(directory, core, linkFlags, at(0, 'http://'), at(ids.length, ''));
    try {
      await Promise.all(ids.map((id) => cluster.up(id)));
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  get ids(): string[] {
    return [...this.urls.keys()];
  }

  isUp(id: string): boolean {
    return this.#running.has(id);
  }

  pidOf(id: string): number | undefined {
    return this.#running.get(id)?.child.pid;
  }

  /** Starts a node that is not running. Resolves when it answers. */
  async up(id: string): Promise<void> {
    if (this.#running.has(id)) return;
    const nodes = [...this.addresses].map(([node, address]) => `${node}=${address}`).join();
    const { port } = new URL(this.urls.get(id) ?? '');
    const flags = [
      '--id',
      id,
      '--data',
      join(this.directory, id),
      '--http',
      port,
      '--nodes',
      nodes,
      '--core',
      this.core,
    ];
    // Compiled once, so that a killed node restarts quickly.
    const program = await compiled(join(import.meta.dirname, '../src/node.ts'));
    const child = spawn(process.execPath, ['--enable-source-maps', program, ...flags, ...this.linkFlags], {
      env: { ...process.env, KV_SECRET: this.#secret },
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    });
    for (const stream of [child.stdout, child.stderr]) {
      if (stream !== null) createInterface({ input: stream }).on('line', (line) => this.#keep(id, line));
    }
    const exited = new Promise<void>((resolve) => {
      child.once('exit', () => {
        if (this.#running.get(id) === running) this.#running.delete(id);
        this.onEvent({ id, type: running.ending ? 'killed' : 'ended', pid: child.pid ?? 0 });
        resolve();
      });
    });
    const running: Running = { child, exited, ending: false };
    this.#running.set(id, running);
    const ready = new Promise<'ready'>((resolve) => child.once('message', () => resolve('ready')));
    const late = sleep(systemRuntime, READY_WITHIN_MS, { keepAlive: false });
    if ((await Promise.race([ready, exited, late])) === 'ready') {
      this.onEvent({ id, type: 'up', pid: child.pid ?? 0 });
    } else if (!running.ending) {
      throw new Error(`Node ${id} did not start. It printed:\n${this.printed(id)}`);
    }
  }

  /** Sends SIGKILL, so the process cannot clean up. Resolves when it is gone. */
  async kill(id: string): Promise<void> {
    const running = this.#running.get(id);
    if (running === undefined) return;
    running.ending = true;
    running.child.kill('SIGKILL');
    await running.exited;
  }

  /** The end of what a node printed. */
  printed(id: string): string {
    return this.#printed.get(id)?.join('\n') ?? '(nothing)';
  }

  /** Asks all nodes to stop, and kills those that do not. */
  async stop(): Promise<void> {
    await Promise.all(
      [...this.#running.values()].map(async (running) => {
        running.ending = true;
        running.child.kill('SIGTERM');
        const impatience = systemRuntime.setTimer(STOP_WITHIN_MS, () => running.child.kill('SIGKILL'));
        await running.exited;
        impatience.cancel();
      }),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #keep(id: string, line: string): void {
    const lines = this.#printed.get(id) ?? [];
    lines.push(line);
    this.#printed.set(id, lines.slice(-20));
  }
}
