import {
  type CheckpointStore,
  createRing,
  inRange,
  migrate,
  ownedRanges,
  plan,
  type Ring,
  type TokenRange,
} from '@quorate/hash-ring';
import type { FileSystem } from '@quorate/durable-log';
import { sleep } from '@quorate/runtime';
import type { Scenario, SimProcess, Simulation } from '@quorate/simulator';
import { createTransport, type Transport } from '@quorate/transport';

const REPLICAS = 2;
const KEYS = Array.from({ length: 40 }, (_, i) => `key-${String(i)}`);
const CONCURRENCY = 3;
const CLIENTS = 4;
const NODES = ['n0', 'n1', 'n2', 'n3'];
const NEWCOMER = 'n4';
const LATECOMER = 'n5';
const SERVERS = [...NODES, NEWCOMER, LATECOMER];

/** The placements that all clients use: reads go to `before`, writes to both. Dead nodes get no requests. */
interface Route {
  readonly before: Ring;
  readonly after: Ring;
  readonly dead: ReadonlySet<string>;
  /** The placement that clients have just stopped reading from. They still write to it. */
  readonly former?: Ring;
  /** Whether a change of members is in progress, during which a deletion is stored as a version. */
  readonly changing: boolean;
}

interface Entry {
  readonly version: number;
  readonly deleted: boolean;
}

/** Counts of events in the runs, so that a test can tell that the hard cases occurred. */
export const counts = {
  restarts: 0,
  killedWhileMoving: 0,
  joinedWhileMoving: 0,
  resumedMoves: 0,
  repeatedMoves: 0,
  writes: 0,
  deletions: 0,
};

/**
 * The steps of docs/hash-ring/moving-keys.md, three times. A cache node joins. While its keys move, clients read, write and delete,
 * the coordinator crashes and comes back with its checkpoint, a second node joins, and one of the nodes, the new one perhaps, is
 * killed for good. Both call for another plan. Later a node is removed, and is then added again with its disk.
 */
const migration: Scenario = {
  name: 'migration',
  options: { network: { straggle: 0.05 }, clock: { maxSkewMs: 200, maxDriftPpm: 200 } },
  async run(simulation) {
    const world = new World(simulation);
    for (const id of SERVERS) simulation.node(id, (process) => serve(process, world));
    let clients = CLIENTS;
    simulation.node('client', async (process) => {
      const transport = await connect(process);
      await world.fill(transport, process);
      await Promise.all(
        Array.from({ length: CLIENTS }, (_, client) => world.client(client, transport, process)),
      );
      clients = 0;
    });
    await simulation.runUntil(() => world.filled, 5000);
    const begin = (change: { add: string[] } | { remove: string[] }): void => {
      void world.goTo({ ...world.route, after: world.route.after.with(change), changing: true });
    };
    const settled = async (): Promise<void> => {
      await simulation.runUntil(() => !world.route.changing && world.isQuiet, 60_000);
      await simulation.runFor(20);
    };
    const isMoving = (): boolean => world.route.before !== world.route.after;
    const anyOf = (ids: readonly string[]): string => ids[Math.floor(simulation.random() * ids.length)] ?? '';

    begin({ add: [NEWCOMER] });
    const coordinator = simulation.node('coordinator', (process) => coordinate(process, world));
    for (let crash = 0; crash < 3; crash++) {
      simulation.after(simulation.random() * 60, () => {
        if (!coordinator.up) return;
        counts.restarts++;
        coordinator.crash();
        simulation.after(1 + simulation.random() * 10, () => coordinator.start());
      });
    }
    if (simulation.random() < 0.5) {
      simulation.after(simulation.random() * 60, () => {
        if (!isMoving()) return;
        counts.joinedWhileMoving++;
        begin({ add: [LATECOMER] });
      });
    }
    if (simulation.random() < 0.7) {
      const victim = anyOf([...NODES, NEWCOMER]);
      simulation.after(simulation.random() * 60, () => {
        // Once the new placement is in force, one more death is another change.
        if (!isMoving()) return;
        counts.killedWhileMoving++;
        simulation.nodes.get(victim)?.crash();
        simulation.after(simulation.random() * 30, () => void world.bury(victim));
      });
    }
    await simulation.runFor(90);
    await settled();

    // A node that died after its keys had moved is still a member, and leaves first.
    const { after, dead } = world.route;
    const members = after.nodes.map(({ id }) => id);
    const leaver = members.find((id) => dead.has(id)) ?? anyOf(members);
    begin({ remove: [leaver] });
    await settled();
    if (!dead.has(leaver)) begin({ add: [leaver] });
    await settled();
    world.stopping = true;
    await simulation.runUntil(() => clients === 0, 5000);
    world.audit();
  },
};

/** For `npm run simulate -- packages/hash-ring/test/simulation/migration.scenario.ts`. */
export const scenarios = [migration] as const;

class World {
  route: Route;
  /** Of a migration that is under way: aborted when the route changes. */
  rerouted = new AbortController();
  filled = false;
  /** Copies that are being made, and by which node. One can outlast the request for it. */
  readonly fetching = new Map<object, string>();
  stopping = false;
  /** The entries of each node; a new life begins with none. */
  readonly stores = new Map<string, Map<string, Entry>>();
  /** By plan: how often each move was done. */
  readonly moved = new Map<string, Map<number, number>>();
  readonly #acknowledged = new Map<string, Entry>();
  /** Operations under way, by the route that they took. */
  readonly #underWay = new Map<Route, number>();

  constructor(readonly simulation: Simulation) {
    const ring = createRing(NODES, { pointsPerWeight: 6, seed: Math.floor(simulation.random() * 2 ** 32) });
    this.route = { before: ring, after: ring, dead: new Set(), changing: false };
  }

  /** Whether all operations that took an earlier route have finished. */
  get isQuiet(): boolean {
    return [...this.#underWay].every(([route, count]) => route === this.route || count === 0);
  }

  /** Goes over to another route, and waits for the operations that took an earlier one. */
  async goTo(next: Route): Promise<void> {
    this.route = next;
    this.rerouted.abort(new Error('rerouted'));
    this.rerouted = new AbortController();
    while (!this.isQuiet) await this.simulation.sleep(1);
  }

  /** A node is dead for good. The placement in force stays, without it as a source; the one that comes never has it. */
  async bury(node: string): Promise<void> {
    const { route } = this;
    const dead = new Set([...route.dead, node]);
    if (route.before === route.after) this.route = { ...route, dead };
    else {
      const after = route.after.node(node) === undefined ? route.after : route.after.with({ remove: [node] });
      await this.goTo({ ...route, after, dead });
    }
  }

  async fill(transport: Transport, { runtime }: SimProcess): Promise<void> {
    for (const key of KEYS)
      await this.#write(key, { version: 1, deleted: false }, transport, () => sleep(runtime, 5));
    this.filled = true;
  }

  async client(client: number, transport: Transport, { runtime }: SimProcess): Promise<void> {
    const keys = KEYS.filter((_, index) => index % CLIENTS === client);
    while (!this.stopping) {
      const key = keys[Math.floor(runtime.random() * keys.length)] ?? '';
      const written = this.#acknowledged.get(key) ?? { version: 0, deleted: true };
      await this.#during(async ({ before, dead }) => {
        const [reader = ''] = before.pick(key, REPLICAS, { exclude: dead });
        const found = await ask(transport, reader, 'get', { key }).catch(() => undefined);
        if (found !== undefined && found !== liveVersion(written))
          this.simulation.fail(
            'wrong read',
            `${key} of ${reader} is ${JSON.stringify(found)}, not ${String(liveVersion(written))}`,
          );
      });
      const next = { version: written.version + 1, deleted: runtime.random() < 0.4 };
      await this.#write(key, next, transport, () => sleep(runtime, 5));
      await sleep(runtime, runtime.random() * 10);
    }
  }

  async #write(key: string, entry: Entry, transport: Transport, wait: () => Promise<void>): Promise<void> {
    for (;;) {
      const stored = await this.#during(async ({ before, after, former = before, dead, changing }) => {
        const nodes = new Set([former, before, after].flatMap((ring) => ring.pick(key, REPLICAS)));
        const living = [...nodes].filter((node) => !dead.has(node));
        const channel = entry.deleted && !changing ? 'drop' : 'put';
        const puts = await Promise.allSettled(
          living.map((node) => ask(transport, node, channel, { key, entry })),
        );
        return puts.every(({ status }) => status === 'fulfilled');
      });
      if (stored) break;
      await wait();
    }
    counts[entry.deleted ? 'deletions' : 'writes']++;
    this.#acknowledged.set(key, entry);
  }

  async #during<T>(work: (route: Route) => Promise<T>): Promise<T> {
    const { route } = this;
    this.#underWay.set(route, (this.#underWay.get(route) ?? 0) + 1);
    try {
      return await work(route);
    } finally {
      this.#underWay.set(route, (this.#underWay.get(route) ?? 1) - 1);
    }
  }

  /** Every key is on the nodes where the placement says, in the version that was acknowledged last, and nowhere else. */
  audit(): void {
    const { after, dead } = this.route;
    for (const [node, store] of this.stores) {
      if (dead.has(node)) continue;
      for (const key of KEYS) {
        const wanted = after.pick(key, REPLICAS).includes(node) ? this.#acknowledged.get(key) : undefined;
        const [found, right] = [liveVersion(store.get(key)), liveVersion(wanted)];
        if (found !== right)
          this.simulation.fail('audit', `${node} has ${key} as ${String(found)}, not ${String(right)}`);
      }
    }
  }
}

const liveVersion = (entry: Entry | undefined): number => (entry?.deleted === false ? entry.version : 0);

async function connect({ link, runtime }: SimProcess): Promise<Transport> {
  const transport = createTransport(link, { runtime });
  await transport.start();
  return transport;
}

async function ask(transport: Transport, to: string, channel: string, body: unknown): Promise<unknown> {
  const answer = await transport.request(to, channel, Buffer.from(JSON.stringify(body)), { timeoutMs: 40 });
  return JSON.parse(Buffer.from(answer).toString());
}

/** A cache node: it keeps what it has in memory. */
async function serve(process: SimProcess, world: World): Promise<void> {
  const store = new Map<string, Entry>();
  world.stores.set(process.id, store);
  const { before } = world.route;
  const put = (key: string, entry: Entry): void => {
    if (entry.version > (store.get(key)?.version ?? 0)) store.set(key, entry);
  };
  const transport = createTransport(process.link, { runtime: process.runtime });
  const answer = (channel: string, handle: (ask: never) => unknown): void => {
    transport.respond(channel, async ({ body }) => {
      const result = await handle(JSON.parse(Buffer.from(body).toString()) as never);
      return Buffer.from(JSON.stringify(result ?? null));
    });
  };
  const inside = (range: { start: number; end: number }) =>
    [...store].filter(([key]) => inRange(range, before.token(key)));
  answer('get', ({ key }: { key: string }) => liveVersion(store.get(key)));
  answer('put', ({ key, entry }: { key: string; entry: Entry }) => put(key, entry));
  answer('drop', ({ key }: { key: string }) => store.delete(key));
  answer('page', inside);
  answer('sweep', (owned: TokenRange[]) => {
    for (const [key, { deleted }] of store)
      if (deleted || !owned.some((range) => inRange(range, before.token(key)))) store.delete(key);
  });
  answer('fetch', async (move: { start: number; end: number; from: string[] }) => {
    let failure: unknown;
    for (const source of move.from) {
      world.fetching.set(move, process.id);
      try {
        const page = (await ask(transport, source, 'page', move)) as [string, Entry][];
        for (const [key, entry] of page) put(key, entry);
        return;
      } catch (error) {
        failure = error;
      } finally {
        world.fetching.delete(move);
      }
    }
    throw failure;
  });
  await transport.start();
}

/** Takes the next step of each change, from the checkpoint that the last life left. */
async function coordinate(process: SimProcess, world: World): Promise<void> {
  const transport = await connect(process);
  while (!world.stopping) {
    const { route } = world;
    try {
      if (!route.changing || !world.isQuiet) await sleep(process.runtime, 1);
      else if (route.before !== route.after) await move(route, transport, process, world);
      else if (route.former !== undefined) await world.goTo({ ...route, former: undefined });
      else await sweep(route, transport, process, world);
    } catch {
      // The route changed, or a node did not answer.
      await sleep(process.runtime, 5);
    }
  }
}

/** Removed servers are swept too, so that they can be added again. */
async function sweep(route: Route, transport: Transport, process: SimProcess, world: World): Promise<void> {
  const living = SERVERS.filter((node) => !route.dead.has(node));
  while ([...world.fetching.values()].some((node) => !world.route.dead.has(node)))
    await sleep(process.runtime, 1);
  for (const node of living)
    await ask(transport, node, 'sweep', ownedRanges(route.after, node, { replicas: REPLICAS }));
  await world.goTo({ ...world.route, changing: false });
}

async function move(route: Route, transport: Transport, process: SimProcess, world: World): Promise<void> {
  const { simulation } = world;
  const { signal } = world.rerouted;
  const movement = plan(route.before, route.after, { replicas: REPLICAS, unavailable: route.dead });
  const moved = world.moved.get(movement.checksum) ?? new Map<number, number>();
  world.moved.set(movement.checksum, moved);
  const report = await migrate(
    movement,
    async ({ start, end, from, to }, { index }) => {
      const body = Buffer.from(JSON.stringify({ start, end, from }));
      await transport.request(to, 'fetch', body, { timeoutMs: 120 });
      moved.set(index, (moved.get(index) ?? 0) + 1);
    },
    {
      concurrency: CONCURRENCY,
      signal,
      checkpoint: checkpointFile(process.fileSystem, `/${movement.checksum}`),
    },
  );
  counts.resumedMoves += report.resumed;
  if (movement.lost.length > 0) simulation.fail('lost', 'two copies, one death, and a range is lost');
  for (const index of movement.moves.keys())
    if (!moved.has(index)) simulation.fail('moves', `move ${String(index)} never ran`);
  const repeats = [...moved.values()].reduce((sum, times) => sum + times - 1, 0);
  counts.repeatedMoves += repeats;
  // Only moves in progress when a life or a route ended may run again.
  if (repeats > CONCURRENCY * (process.restarts + 1))
    simulation.fail('moves', `${String(repeats)} moves ran again after ${String(process.restarts)} restarts`);
  if (!signal.aborted && world.route === route)
    await world.goTo({ ...route, before: route.after, former: route.before });
}

function checkpointFile(files: FileSystem, path: string): CheckpointStore {
  return {
    async load() {
      try {
        const file = await files.open(path, 'must-exist');
        const bytes = Buffer.alloc(await file.size());
        await file.read(bytes, 0);
        await file.close();
        return bytes;
      } catch (error) {
        if ((error as { code?: string }).code === 'ENOENT') return undefined;
        throw error;
      }
    },
    async save(bytes) {
      const file = await files.open(`${path}.new`, 'create');
      await file.write(bytes, 0);
      await file.sync();
      await file.close();
      await files.rename(`${path}.new`, path);
      await files.syncDirectory('');
    },
  };
}
