import type { Backend, WatchEvent } from '@quorate/config-and-naming';
import { type Runtime, sleep } from '@quorate/runtime';
import { nemesis, type Scenario, type SimProcess, type Simulation, twoPhases } from '@quorate/simulator';
import { BACKENDS, FAULTS, FAULTS_MS, NODES, type Open, OPTIONS, startNodes } from './nodes.js';

/*
 * Every node publishes and watches, under faults. Each publish writes the same text to two keys. A watcher must see each
 * revision at most once, in order, and both keys together; two watchers never see different entries for one revision. When
 * everything is healed, all watchers know exactly what the backend holds. With a strong backend, no revision is skipped
 * without a resync, and no publisher with a stale revision wins.
 */

const KEYS = ['pair/1', 'pair/2'];

/** The knowledge that one process has from its watch. */
interface Watcher {
  readonly backend: Backend;
  readonly known: Map<string, string>;
  revision: number;
}

class World {
  readonly watchers = new Map<string, Watcher>();
  /** The entries of each revision, as whichever watcher saw it first. */
  readonly #seen = new Map<number, string>();
  calm = false;
  published = 0;

  constructor(
    readonly simulation: Simulation,
    /** Weak backends count their revisions on each node. */
    readonly isStrong: boolean,
    open: Open,
  ) {
    startNodes(simulation, async (process, exit) => {
      this.watchers.delete(process.id);
      const watcher = { backend: await open(process, exit), known: new Map<string, string>(), revision: -1 };
      this.watchers.set(process.id, watcher);
      void this.#watch(watcher, process.runtime);
      void this.#publish(watcher, process);
    });
  }

  /** Resolves when all watchers know the same, which is what the backends hold. */
  async settled(): Promise<void> {
    for (;;) {
      const states = await Promise.all(NODES.map((id) => this.#statesOf(this.watchers.get(id))));
      if (new Set(states.flat()).size === 1) return;
      await this.simulation.sleep(100);
    }
  }

  async #statesOf(watcher: Watcher | undefined): Promise<readonly string[]> {
    if (watcher === undefined) return ['down', 'down too'];
    const { entries } = await watcher.backend.get('pair/').catch(() => ({ entries: [] }));
    return [textOf(watcher.known), textOf(new Map(entries.map(({ key, value }) => [key, value])))];
  }

  async #watch(watcher: Watcher, runtime: Runtime): Promise<void> {
    for (;;) {
      try {
        for await (const event of watcher.backend.watch('pair/', watcher.revision))
          this.#check(watcher, event);
      } catch {
        await sleep(runtime, 20);
      }
    }
  }

  #check(watcher: Watcher, event: WatchEvent): void {
    const { simulation } = this;
    if (event.type === 'current') {
      if (event.revision < watcher.revision) simulation.fail('order', `${String(event.revision)} came later`);
      watcher.revision = event.revision;
      return;
    }
    if (event.type === 'resync') watcher.known.clear();
    else if (event.revision <= watcher.revision)
      simulation.fail('order', `${String(event.revision)} came after ${String(watcher.revision)}`);
    else if (this.isStrong && event.revision !== watcher.revision + 1)
      simulation.fail('reliable', `a gap from ${String(watcher.revision)} to ${String(event.revision)}`);
    for (const { key, value } of event.entries) watcher.known.set(key, value);
    watcher.revision = event.revision;
    if (new Set(KEYS.map((key) => watcher.known.get(key))).size !== 1)
      simulation.fail('atomic', `half a publish at ${String(event.revision)}: ${textOf(watcher.known)}`);
    if (this.isStrong) this.#compare(watcher.revision, watcher.known);
  }

  #compare(revision: number, known: ReadonlyMap<string, string>): void {
    const text = textOf(known);
    const before = this.#seen.get(revision) ?? text;
    this.#seen.set(revision, before);
    if (before !== text) this.simulation.fail('agreement', `${String(revision)} is ${before} and ${text}`);
  }

  async #publish(watcher: Watcher, { id, runtime }: SimProcess): Promise<void> {
    for (let count = 0; !this.calm || this.published === 0; count++) {
      await sleep(runtime, 5 + runtime.random() * 50);
      const value = `${id} ${String(count)} ${String(runtime.random())}`;
      const ifRevision = this.isStrong && count % 2 === 1 ? Math.max(0, watcher.revision) : undefined;
      const result = await watcher.backend
        .publish(KEYS.map((key) => ({ key, value, ifRevision })))
        .catch(() => undefined);
      if (result?.state !== 'published') continue;
      this.published++;
      if (ifRevision !== undefined && result.revision !== ifRevision + 1)
        this.simulation.fail(
          'stale',
          `a publish on revision ${String(ifRevision)} became ${String(result.revision)}`,
        );
    }
  }
}

function textOf(known: ReadonlyMap<string, string>): string {
  return JSON.stringify([...known].sort());
}

function scenario(name: string, isStrong: boolean, open: Open): Scenario {
  return {
    name,
    options: OPTIONS,
    async run(simulation) {
      const world = new World(simulation, isStrong, open);
      nemesis(simulation, { durationMs: FAULTS_MS, faults: FAULTS });
      await twoPhases(simulation, {
        faultsMs: FAULTS_MS,
        withinMs: 20_000,
        progress: () => {
          world.calm = true;
          return world.settled();
        },
      });
    },
  };
}

export const scenarios: readonly Scenario[] = BACKENDS.map(({ name, isStrong, open }) =>
  scenario(`config-watch-${name}`, isStrong, open),
);
