import { memoryStore, type Replicated, type ReplicaStore, replicate } from '@quorate/replication-adapters';
import { type Runtime, sleep } from '@quorate/runtime';
import type { Scenario, SimProcess, Simulation } from '@quorate/simulator';
import { createTransport } from '@quorate/transport';
import { DiskError } from './sim-store.js';

/*
 * A member returns under steady writes, with its store or with an empty one. The seed draws how slow its commits are, whether
 * its store has an outage, and how often its connections are reset. It is faster than the writer in every run. So:
 *
 * - it catches up and becomes healthy while the writes and the resets continue
 * - it is not ready while it has only a part of the data on a new disk
 * - it never begins its copy again
 */

const IDS = ['n1', 'n2', 'n3'];
const FIRST_KEYS = 150;
const WRITE_EVERY_MS = 250;
/** A member that has caught up has every write that was acknowledged this many writes ago. */
const ALLOWED_LAG = 80;
const WITHIN_MS = 180_000;

type Mode = 'primary' | 'quorum' | 'multi-primary' | 'causal';

interface Member {
  disk: ReplicaStore;
  node?: Replicated<string> | undefined;
  commitMs: number;
  isRefusing: boolean;
  cuts: number;
}

export function catchUpScenario(mode: Mode): Scenario {
  return {
    name: `catch-up-${mode}`,
    // Small messages make a copy of many pages cheap.
    options: { network: { maxPayload: 16_384 } },
    run: (simulation) => new CatchUpWorld(simulation, mode).run(),
  };
}

class CatchUpWorld {
  readonly #members = new Map<string, Member>();
  readonly #acknowledged: string[] = [];
  readonly #draw: <T>(...from: readonly T[]) => T;
  #writer: string | undefined;

  constructor(
    private readonly simulation: Simulation,
    private readonly mode: Mode,
  ) {
    const random = simulation.stream('options');
    this.#draw = <T>(...from: readonly T[]): T => from[Math.floor(random() * from.length)] as T;
  }

  async run(): Promise<void> {
    const { simulation } = this;
    for (const id of IDS) simulation.node(id, (process) => this.#boot(process));
    await simulation.runUntil(() => IDS.every((id) => this.#of(id).node?.status().complete), WITHIN_MS);
    await simulation.runFor(2_000);
    const slow = this.#draw(...IDS);
    const member = this.#of(slow);
    simulation.nodes.get(slow)?.crash();
    member.node = undefined;
    this.#writer = IDS.find((id) => id !== slow);
    await simulation.runUntil(() => this.#acknowledged.length >= FIRST_KEYS + ALLOWED_LAG, WITHIN_MS);

    const isNew = this.#draw(true, true, false);
    if (isNew) member.disk = memoryStore();
    member.commitMs = this.#draw(5, 200, 500);
    this.#disturb(slow);
    simulation.nodes.get(slow)?.start();
    let wrong: string | undefined = 'it has not started';
    for (let waitedMs = 0; wrong !== undefined && waitedMs < WITHIN_MS; waitedMs += 500) {
      await simulation.runFor(500);
      wrong = await this.#fault(member, isNew);
    }
    if (wrong !== undefined) simulation.fail('catching up', `${slow}: ${wrong}`);
    if (isNew && member.cuts > 0) simulation.fail('copy', `${slow} has begun its copy again`);
  }

  #disturb(id: string): void {
    const { simulation } = this;
    const resetEveryMs = this.#draw(Infinity, 2_500, 6_000);
    const reset = (): void => {
      for (const other of IDS) if (other !== id) simulation.network.reset(id, other);
      simulation.after(resetEveryMs, reset);
    };
    if (resetEveryMs < Infinity) simulation.after(resetEveryMs, reset);
    if (this.#draw(true, false)) return;
    simulation.after(4_000, () => (this.#of(id).isRefusing = true));
    simulation.after(7_000, () => (this.#of(id).isRefusing = false));
  }

  async #fault({ node, disk }: Member, isNew: boolean): Promise<string | undefined> {
    if (node === undefined) return 'it has not started';
    const { status, lastError } = node.health();
    const found = await Promise.all(this.#acknowledged.slice(0, -ALLOWED_LAG).map((key) => disk.get(key)));
    const hasFirst = found.slice(0, FIRST_KEYS).map((entry) => entry !== undefined);
    if (isNew && status !== 'stalled' && hasFirst.includes(true) && hasFirst.includes(false))
      this.simulation.fail('readiness', `a new disk is ${status} with a part of the keys`);
    if (found.includes(undefined)) return 'it lacks old writes';
    return status === 'working' ? undefined : `it is ${status}: ${String(lastError)}`;
  }

  async #boot({ id, link, runtime }: SimProcess): Promise<void> {
    const member = this.#of(id);
    const node = await replicate<string>({
      mode: this.mode as 'causal',
      members: IDS,
      store: slowStore(member, runtime),
      transport: createTransport(link, { runtime }),
      onError: () => undefined,
    });
    member.node = node;
    // The writer does not wait for answers, so that it does not slow down with the group.
    for (let count = 0; ;) {
      await sleep(runtime, WRITE_EVERY_MS);
      if (this.#writer !== id) continue;
      const burst = this.#acknowledged.length < FIRST_KEYS + ALLOWED_LAG ? 40 : 1;
      for (let at = 0; at < burst; at++) {
        const key = `key ${String(count++)}`;
        node.write(key, 'x'.repeat(1_000)).then(
          () => this.#acknowledged.push(key),
          () => undefined,
        );
      }
    }
  }

  #of(id: string): Member {
    const member = this.#members.get(id) ?? { disk: memoryStore(), commitMs: 0, isRefusing: false, cuts: 0 };
    this.#members.set(id, member);
    return member;
  }
}

function slowStore(member: Member, runtime: Runtime): ReplicaStore {
  const { disk } = member;
  return {
    load: () => disk.load(),
    get: (key) => disk.get(key),
    at: (seq) => disk.at(seq),
    read: (...call) => disk.read(...call),
    compact: (...call) => disk.compact(...call),
    async append(...call) {
      if (member.isRefusing) throw new DiskError('the server is starting up');
      if (member.commitMs > 0) await sleep(runtime, member.commitMs);
      return disk.append(...call);
    },
    truncate(...call) {
      member.cuts++;
      return disk.truncate(...call);
    },
  };
}
