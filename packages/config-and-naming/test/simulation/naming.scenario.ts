import { type Backend, type Naming, openNaming } from '@quorate/config-and-naming';
import { sleep } from '@quorate/runtime';
import { nemesis, type Scenario, type SimProcess, type Simulation, twoPhases } from '@quorate/simulator';
import { BACKENDS, FAULTS, FAULTS_MS, NODES, OPTIONS, startNodes } from './nodes.js';

/*
 * Every process registers under an id of its own, under faults. A strong backend must hold an instance for a time to live
 * after each heartbeat that it acknowledged, and no list may become empty. After the faults, all confirm exactly the living.
 * Then one process dies: it must leave within its bound, and the others must stay all the time.
 */

const TTL_MS = 600;
/** Time for an election and for the expiry to reach the others. */
const GRACE_MS = 500;
/** Replicated time follows the fastest clock, in whole milliseconds: a time to live is shorter by the difference of two. */
const SKEW_MS = 2 * OPTIONS.clock.maxSkewMs + 1;

class World {
  readonly members = new Map<string, { readonly id: string; readonly naming: Naming }>();
  /** Until when the backend has promised to hold each key, in the simulation's time. */
  readonly #promised = new Map<string, number>();
  #started = 0;

  constructor(
    readonly simulation: Simulation,
    readonly isStrong: boolean,
  ) {}

  async join(backend: Backend, { id: node, runtime }: SimProcess): Promise<void> {
    const { simulation } = this;
    const renew: Backend['renew'] = async (keys, ttlMs, call) => {
      const sentAt = simulation.nowMs;
      const kept = await backend.renew(keys, ttlMs, call);
      for (const key of kept) this.#promised.set(key, sentAt + ttlMs - SKEW_MS);
      return kept;
    };
    const id = `${node}-${String(++this.#started)}`;
    const naming = await openNaming({ backend: { ...backend, renew }, runtime, onError: () => undefined });
    this.members.set(node, { id, naming });
    await naming.register('stock', { id, address: node, ttlMs: TTL_MS });
    for (let known = 0; ;) {
      await sleep(runtime, 50);
      const { length } = naming.lookup('stock');
      if (known > 0 && length === 0) simulation.fail('empty', `the list of ${id} became empty`);
      known = length;
      if (this.isStrong) await this.#checkPromises(backend);
    }
  }

  /** Whether these nodes confirm each other, and how many more instances they may confirm. */
  agree(nodes: readonly string[], more: number): boolean {
    const members = nodes.map((node) => this.members.get(node));
    return members.every((member) => {
      const seen = member?.naming.lookup('stock').filter(({ confirmed }) => confirmed) ?? [];
      return (
        seen.length <= nodes.length + more && members.every((one) => seen.some(({ id }) => id === one?.id))
      );
    });
  }

  async #checkPromises(backend: Backend): Promise<void> {
    const promised = [...this.#promised];
    const snapshot = await backend.get('').catch(() => undefined);
    for (const [key, untilMs] of promised)
      if (untilMs > this.simulation.nowMs && snapshot?.entries.every((one) => one.key !== key) === true)
        this.simulation.fail('live', `${key} vanished before ${String(untilMs)}`);
  }
}

export const scenarios: readonly Scenario[] = BACKENDS.map(({ name, isStrong, open }) => ({
  name: `naming-${name}`,
  options: OPTIONS,
  async run(simulation) {
    const world = new World(simulation, isStrong);
    startNodes(simulation, async (process, exit) => {
      world.members.delete(process.id);
      await world.join(await open(process, exit), process);
    });
    nemesis(simulation, { durationMs: FAULTS_MS, faults: FAULTS });
    await twoPhases(simulation, {
      faultsMs: FAULTS_MS,
      withinMs: 30_000,
      async progress() {
        for (let calmMs = 0; calmMs < 2 * TTL_MS;) {
          await simulation.sleep(50);
          calmMs = world.agree(NODES, 0) ? calmMs + 50 : 0;
        }
        simulation.nodes.get('c')?.kill();
        for (let passedMs = 0; passedMs < TTL_MS + GRACE_MS; passedMs += 20) {
          if (!world.agree(['a', 'b'], 1)) simulation.fail('live', 'a living instance left a list');
          await simulation.sleep(20);
        }
        if (!world.agree(['a', 'b'], 0)) simulation.fail('dead', 'a dead instance outlived its bound');
      },
    });
  },
}));
