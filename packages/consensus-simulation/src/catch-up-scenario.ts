import type { LogStorage } from '@quorate/durable-log';
import { type CoreStatus, founding, startNode } from '@quorate/replicated-log';
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { type Runtime, sleep } from '@quorate/runtime';
import type { Scenario, SimProcess, Simulation } from '@quorate/simulator';
import { createTransport } from '@quorate/transport';
import { type Journal, openJournal } from './journal.js';
import { type Log, WITHIN_MS } from './kv-group.js';
import type { Draw, Protocol, ProtocolRun } from './protocol.js';

const IDS = ['n1', 'n2', 'n3'];
const WRITE_EVERY_MS = 100;
/** A restore may take several times as long. */
const CHUNK_TIMEOUT_MS = 1_500;
/** A member that has caught up has every write that was acknowledged this many writes ago. */
const ALLOWED_LAG = 30;

/**
 * A voter returns under steady writes, with its disk or with a new one. The seed draws how slow its disk and its restores are,
 * and how often its connections are reset. It is faster than the writer in every run, so it must catch up and become healthy
 * while the writes continue. Unless its connections are reset, it needs at most two snapshots.
 *
 * In half of the runs with a new disk, the third voter lacks writes and copies slowly too, and the leader dies as soon as the
 * new disk may vote. No acknowledged write is lost.
 */
export function catchUpScenario<M, S extends CoreStatus>(
  protocol: Protocol<M, S>,
  plan: { readonly name: string },
): Scenario {
  return { name: plan.name, run: (simulation) => new Run(simulation, protocol).run() };
}

interface Member {
  disk: Journal;
  log?: Log | undefined;
  syncMs: number;
  restoreMs: number;
  restores: number;
}

class Run<M, S extends CoreStatus> {
  readonly #draw: Draw;
  readonly #cores: ProtocolRun<M, S>;
  readonly #members = new Map<string, Member>();
  readonly #acknowledged: string[] = [];
  readonly #losesDisk: boolean;
  readonly #losesLeader: boolean;
  readonly #snapshotEntries: number;
  #keys = 0;

  constructor(
    private readonly simulation: Simulation,
    private readonly protocol: Protocol<M, S>,
  ) {
    const random = simulation.stream('options');
    const draw = (this.#draw = <T>(...from: readonly T[]): T =>
      from[Math.floor(random() * from.length)] as T);
    this.#losesDisk = draw(true, true, true, false);
    this.#losesLeader = this.#losesDisk && draw(true, false);
    // A voter that gets entries one by one is still behind when the leader dies.
    this.#cores = protocol.configure(draw, false, this.#losesLeader);
    this.#snapshotEntries = this.#losesLeader ? 10_000 : draw(10, 10, 10_000);
  }

  async run(): Promise<void> {
    const { simulation } = this;
    for (const id of IDS) simulation.node(id, (process) => this.#boot(process));
    await this.#until(() => IDS.every((id) => this.#of(id).log?.status().cluster !== undefined));
    await this.#writes(15);
    await this.#until(() => this.#leader() !== undefined);
    const leader = this.#leader() ?? '';
    const [slow = '', third = ''] = IDS.filter((id) => id !== leader);
    this.#crash(this.#losesLeader ? third : slow);
    await this.#writes(40);
    if (this.#losesDisk) {
      this.#crash(slow);
      this.#of(slow).disk = [];
    }
    if (this.#losesLeader) await this.#loseLeader(slow, third);
    else await this.#catchUp(slow);
    const all = [...this.#acknowledged];
    await this.#awaitAll(IDS, () => all);
  }

  async #catchUp(id: string): Promise<void> {
    const { simulation } = this;
    const member = this.#of(id);
    Object.assign(member, { syncMs: this.#draw(0, 150, 600), restoreMs: this.#draw(0, 5_000), restores: 0 });
    const resetEveryMs = this.#draw(Infinity, Infinity, 4_000, 9_000);
    const reset = (): void => {
      for (const other of IDS) if (other !== id) simulation.network.reset(id, other);
      simulation.after(resetEveryMs, reset);
    };
    if (resetEveryMs < Infinity) simulation.after(this.#draw(300, 1_500), reset);
    simulation.nodes.get(id)?.start();
    await simulation.runFor(2_000);
    await this.#awaitAll([id], () => this.#acknowledged.slice(0, -ALLOWED_LAG));
    if (resetEveryMs === Infinity && member.restores > 2)
      simulation.fail('snapshots', `${id} has restored ${String(member.restores)} snapshots`);
  }

  /** Only the leader has the last writes, so the two others must not elect anybody before one of them has copied these. */
  async #loseLeader(emptied: string, behind: string): Promise<void> {
    const { simulation } = this;
    const leader = this.#leader();
    // A leader that has restarted sends a member everything again.
    for (const id of IDS) this.#crash(id);
    this.#of(behind).syncMs = 80;
    this.#of(emptied).syncMs = this.#draw(0, 20, 50);
    for (const id of IDS) simulation.nodes.get(id)?.start();
    const isLost = (): boolean | undefined =>
      this.#of(emptied)
        .log?.status()
        .troubles.some(({ kind }) => kind === 'lost-log');
    await this.#until(() => isLost() === true);
    await this.#until(() => isLost() === false);
    const dead = this.#leader() ?? leader ?? '';
    this.#crash(dead);
    for (const member of this.#members.values()) member.syncMs = 0;
    await this.#writes(3);
    simulation.nodes.get(dead)?.start();
  }

  /** Runs until these members are healthy and have the keys. */
  async #awaitAll(ids: readonly string[], keys: () => readonly string[]): Promise<void> {
    let wrong: string | undefined;
    for (let waitedMs = 0; waitedMs < WITHIN_MS; waitedMs += 500) {
      const wanted = keys();
      wrong = (await Promise.all(ids.map((id) => this.#fault(id, wanted)))).find((one) => one !== undefined);
      if (wrong === undefined) return;
      await this.simulation.runFor(500);
    }
    this.simulation.fail('catching up', wrong ?? '');
  }

  async #fault(id: string, keys: readonly string[]): Promise<string | undefined> {
    const { log } = this.#of(id);
    if (log === undefined) return `${id} does not run`;
    const { status, lastError } = log.health();
    if (status !== 'working') return `${id} is ${status}: ${String(lastError)}`;
    const kv = createKvClient(log);
    for (const key of keys)
      if ((await kv.get(key, { level: 'stale' })) === undefined) return `${id} lacks ${key}`;
    return undefined;
  }

  async #boot({ id, link, runtime }: SimProcess): Promise<void> {
    const member = this.#of(id);
    const transport = createTransport(link, { runtime });
    const machine = new KvMachine();
    const restore = machine.restore.bind(machine);
    machine.restore = async (chunks) => {
      member.restores++;
      await restore(chunks);
      if (member.log !== undefined) await sleep(runtime, member.restoreMs);
    };
    const log = await startNode({
      core: (recovered, seed) => this.#cores.create({ id, seed, membership: founding(IDS), recovered }),
      codec: this.protocol.codec,
      transport,
      storage: withSlowSyncs(await openJournal(member.disk), runtime, () => member.syncMs),
      stateMachine: machine,
      snapshotEntries: this.#snapshotEntries,
      keepEntries: 0,
      snapshotChunkTimeoutMs: CHUNK_TIMEOUT_MS,
      onError: () => undefined,
    });
    await transport.start();
    member.log = log;
    // The writer does not wait for answers, so that it does not slow down with the cluster.
    for (;;) {
      await sleep(runtime, WRITE_EVERY_MS);
      if (log.status().leader !== id) continue;
      const key = `key ${String(++this.#keys)}`;
      createKvClient(log)
        .put(key, 'x')
        .then(
          () => this.#acknowledged.push(key),
          () => undefined,
        );
    }
  }

  #of(id: string): Member {
    const member = this.#members.get(id) ?? { disk: [], syncMs: 0, restoreMs: 0, restores: 0 };
    this.#members.set(id, member);
    return member;
  }

  #crash(id: string): void {
    this.simulation.nodes.get(id)?.crash();
    this.#of(id).log = undefined;
  }

  #leader(): string | undefined {
    return IDS.find((id) => this.#of(id).log?.status().leader === id);
  }

  #writes(count: number): Promise<void> {
    const wanted = this.#acknowledged.length + count;
    return this.#until(() => this.#acknowledged.length >= wanted);
  }

  #until(holds: () => boolean): Promise<void> {
    return this.simulation.runUntil(holds, WITHIN_MS);
  }
}

/** Lets each sync take some time. The writes that arrive meanwhile share the next one. */
function withSlowSyncs(storage: LogStorage, runtime: Runtime, syncMs: () => number): LogStorage {
  const write = storage.write.bind(storage);
  let last = Promise.resolve();
  let next: Promise<void> | undefined;
  storage.write = async (batch, options) => {
    next ??= last = last.then(() => {
      next = undefined;
      return syncMs() > 0 ? sleep(runtime, syncMs()) : undefined;
    });
    await Promise.all([next, write(batch, options)]);
  };
  return storage;
}
