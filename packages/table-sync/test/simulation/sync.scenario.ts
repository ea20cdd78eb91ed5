// Two processes copy a table from PostgreSQL's log, while source and target are emptied, set back and swapped.
import { type ChangeBatch, pgTablesSource, startSync, type SyncTarget } from '@quorate/table-sync';
import { errorCode, QuorateError, type Runtime, sleep } from '@quorate/runtime';
import { historyFaults, nemesis, type Scenario, type Simulation } from '@quorate/simulator';
import type { SqlRow } from '@quorate/sql';
import { type Disk, newDisk, SimulatedPostgres, type Write } from './postgres.js';

const TIMEOUT_MS = 600;
const DURATION_MS = 3_000;
const NODES = ['a', 'b'];

/** How often the hard cases occurred, over all runs. */
export const counts = { newCopies: 0, refusals: 0, silences: 0, wholeTransactions: 0 };

/** The content of the target. `origin` is the system whose data it is, known to the judge alone. */
interface Copy {
  rows: Map<string, string>;
  position: string | undefined;
  origin: string | undefined;
}

const print = (rows: ReadonlyMap<string, string>) => [...rows].sort().join(' ');

class World {
  readonly server: SimulatedPostgres;
  copy: Copy = { rows: new Map(), position: undefined, origin: undefined };
  /** Every state that a source has had after a commit. */
  readonly states = new Set(['']);
  refusedAtMs = -Infinity;
  #writes = 0;

  constructor(readonly simulation: Simulation) {
    this.server = new SimulatedPostgres(simulation, TIMEOUT_MS);
  }

  /** Commits a transaction. No value is written twice, so a state tells which transactions it has. */
  write(): void {
    const { simulation, server } = this;
    const pick = (below: number) => Math.floor(simulation.random() * below);
    const size = simulation.random() < 0.2 ? 4 + pick(6) : pick(3);
    const write = (): Write =>
      pick(3) === 0 ? [`k${pick(14)}`] : [`k${pick(14)}`, `${server.disk.system}:${++this.#writes}`];
    server.commit(Array.from({ length: size }, write));
    this.states.add(print(server.disk.rows));
  }

  /** A target with the contract of `sqlTables`. */
  target(runtime: Runtime): SyncTarget<SqlRow> {
    const travel = () => sleep(runtime, this.simulation.random() * 8);
    const receiveWhole = async (
      _: string,
      batches: AsyncIterable<ChangeBatch<SqlRow>> | ChangeBatch<SqlRow>[],
      after?: string,
      call?: { signal: AbortSignal },
    ) => {
      await travel();
      const before = this.copy;
      if (before.position !== after) throw new QuorateError('SYNC_OVERTAKEN', 'the position has moved');
      const next = structuredClone(before);
      let isLoading = false;
      for await (const batch of batches) {
        if (batch.expectsEmpty && next.rows.size > 0)
          throw new QuorateError('TARGET_NOT_EMPTY', 'it has rows');
        if (batch.reset) next.rows.clear();
        for (const { key, row } of batch.changes)
          if (row === undefined) next.rows.delete(key);
          else next.rows.set(key, String(row['value']));
        [next.position, isLoading] = [batch.position, batch.position.includes('copying')];
        if (batch.more) counts.wholeTransactions++;
        await travel();
      }
      call?.signal.throwIfAborted();
      if (this.copy !== before) throw new QuorateError('SYNC_OVERTAKEN', 'the position has moved');
      next.origin = /^pg1 (\d+)/.exec(next.position ?? '')?.[1];
      if (before.origin !== undefined && next.origin !== before.origin)
        this.simulation.fail(
          'strangers',
          `the data of ${before.origin} was changed on the word of ${next.origin}`,
        );
      // A lost write, a deleted row that returns and half a transaction all make a state that no source has had.
      if (!isLoading && !this.states.has(print(next.rows)))
        this.simulation.fail('states', `no source ever had: ${print(next.rows)}`);
      this.copy = next;
      await travel();
      if (this.simulation.nowMs < DURATION_MS && this.simulation.random() < 0.01)
        throw new Error('the answer was lost');
      return [];
    };
    return {
      position: () => travel().then(() => this.copy.position),
      receive: (name, batch, after, call) => receiveWhole(name, [batch], after, call),
      receiveWhole,
    };
  }

  readonly onError = ({ cause }: Error): void => {
    const code = errorCode(cause) ?? '';
    if (code === 'COPY_OUTDATED') counts.newCopies++;
    else if (cause instanceof Error && cause.name === 'DeadlineError') counts.silences++;
    else if (/SOURCE_CHANGED|TARGET_NOT_EMPTY/.test(code)) this.refusedAtMs = this.simulation.nowMs;
    else if (!/SYNC_OVERTAKEN|SLOT_IN_USE|Connection terminated|answer was lost/.test(String(cause)))
      this.simulation.fail('errors', String(cause), cause);
  };
}

/** A backup comes back as it is, or as a standby that is promoted, with or without the slot. */
function restored(backup: Disk, random: number): Disk {
  const disk = structuredClone(backup);
  if (random < 0.5) return disk;
  disk.switches.push([disk.timeline++, disk.end]);
  return random < 0.75 ? disk : { ...disk, slot: undefined };
}

async function run(simulation: Simulation): Promise<void> {
  const world = new World(simulation);
  const { server, onError } = world;
  for (let count = 0; count < 10; count++) world.write();
  for (const id of NODES)
    simulation.node(id, ({ runtime }) => {
      const connect = () => server.connect(runtime);
      const options = { runtime, timeoutMs: TIMEOUT_MS, onError };
      const from = pgTablesSource({ ...options, connect, slot: 'copy', publication: 'copy', maxChanges: 3 });
      startSync({ ...options, name: 'copy', from, to: world.target(runtime) });
    });

  const at = (run: () => void) => simulation.after(simulation.random() * DURATION_MS, run);
  for (let count = 0; count < 80; count++) at(() => world.write());
  at(() => server.restart());
  at(() => server.connections.forEach((connection) => (connection.isSilent = true)));
  nemesis(simulation, { durationMs: DURATION_MS, faults: ['crash'] });
  let systems = 1;
  const replaceSource = (disk: Disk, writes: number) => {
    server.restart(disk);
    // The new history may pass the positions of the old one before anybody looks.
    for (let count = 0; count < writes; count++) world.write();
  };
  const stranger = (): Copy => {
    const hasRun = simulation.random() < 0.5;
    return {
      rows: new Map([['k1', 'theirs']]),
      position: hasRun ? 'pg1 99/5 1 shape 1000 999@0' : undefined,
      origin: '99',
    };
  };
  historyFaults(simulation, {
    durationMs: DURATION_MS,
    count: 2,
    // Strangers end all progress, so half of the runs have none.
    kinds: simulation.random() < 0.5 ? ['set-back'] : ['emptied', 'set-back', 'swapped'],
    stores: [
      {
        name: 'source',
        users: NODES,
        empty: () => replaceSource(newDisk(String(++systems)), 0),
        swap: () =>
          replaceSource({ ...newDisk(String(++systems)), slot: { confirmed: 1_000, flushed: 1_000 } }, 100),
        snapshot() {
          const backup = structuredClone(server.disk);
          return () => {
            const disk = restored(backup, simulation.random());
            replaceSource(disk, simulation.random() < 0.5 ? 0 : 60);
          };
        },
      },
      {
        name: 'target',
        users: NODES,
        empty: () => (world.copy = { rows: new Map(), position: undefined, origin: undefined }),
        swap: () => (world.copy = stranger()),
        snapshot() {
          const backup = structuredClone(world.copy);
          return () => void (world.copy = backup);
        },
      },
    ],
  });

  await simulation.runFor(2 * DURATION_MS);
  const calmAtMs = simulation.nowMs;
  server.commit([['last', 'write']]);
  world.states.add(print(server.disk.rows));
  const isForeign = () => (world.copy.origin ?? server.disk.system) !== server.disk.system;
  await simulation.runUntil(
    () => (isForeign() ? world.refusedAtMs > calmAtMs : print(world.copy.rows) === print(server.disk.rows)),
    20_000,
  );
  if (isForeign()) counts.refusals++;
}

export const scenarios = [{ name: 'sync-histories', run }] satisfies [Scenario];
