// Draws the faults of a run. The same seed gives the same plan, however fast the machine is.
import { seededRandom } from '@quorate/runtime';
import type { Database, Role } from './bank/protocol.js';
import type { PoolMode } from './engine.js';
import { ROLES } from './fleet.js';

const DATABASE_FAULTS = [
  'async-failover',
  'sync-failover',
  'pooler-restart',
  'few-connections',
  'read-only',
  'full-disk',
  'slow-commits',
] as const;
const MONGODB_FAULTS = ['step-down', 'primary-crash', 'primary-freeze', 'rollback', 'lost-answers'] as const;
const REPLICA_FAULTS = ['freeze', 'wrong-clock', 'kill', 'deployment'] as const;

export const FAULTS = [...DATABASE_FAULTS, ...REPLICA_FAULTS, 'deadly-task', 'upgrade'] as const;
export type FaultName = (typeof FAULTS | typeof MONGODB_FAULTS)[number];

/** The faults that a database can have. The upgrade is built only for the SQL bank. */
export function faultsOn(database: Database): readonly FaultName[] {
  return database === 'mongodb' ? [...MONGODB_FAULTS, ...REPLICA_FAULTS, 'deadly-task'] : FAULTS;
}

export interface Fault {
  readonly name: Exclude<FaultName, 'upgrade' | 'deadly-task'>;
  /** The calm before it. */
  readonly afterMs: number;
  readonly lastsMs: number;
  /** The victim of a fault of a replica. */
  readonly role: Role;
  /** The number of connections, or the error of the clock or the time of a commit in milliseconds. */
  readonly size: number;
}

export interface Plan {
  /** The replicas that connect through the pooler. */
  readonly pooled: readonly Role[];
  readonly poolMode: PoolMode;
  /** The order in which replicas of the last release are replaced. Empty if the run begins on the working tree. */
  readonly upgrade: readonly Role[];
  readonly hasDeadlyTask: boolean;
  /** The faults of the database follow each other, and so do those of the replicas. The two lanes run side by side. */
  readonly lanes: readonly (readonly Fault[])[];
}

const CLOCK_ERRORS_MS = [5_000, 90_000, 3_600_000, 40 * 86_400_000];
/** Within every lease, beyond those of the bank's locks and of relays, and beyond that of sagas. */
const FREEZES_MS = [2_000, 5_000, 12_000, 17_000];
/** These faults end only after an election, which takes MongoDB this long with its default settings. */
const ELECTING: readonly FaultName[] = ['step-down', 'primary-crash', 'primary-freeze', 'rollback'];
const ELECTION_MS = 10_000;

export function drawPlan(seed: number, minutes: number, allowed: readonly FaultName[] = FAULTS): Plan {
  const random = seededRandom(seed);
  const between = (min: number, max: number): number => min + Math.floor(random() * (max - min + 1));
  const shuffled = <T>(items: readonly T[]): T[] =>
    items
      .map((item) => ({ item, rank: random() }))
      .sort((a, b) => a.rank - b.rank)
      .map(({ item }) => item);
  const oneOf = <T>(items: readonly T[]): T => items[between(0, items.length - 1)] as T;

  function draw(name: Fault['name']): Fault {
    const fault = {
      name,
      afterMs: between(1_000, 3_000),
      lastsMs: between(500, 4_000),
      role: oneOf(ROLES),
      size: 0,
    };
    if (name === 'freeze') return { ...fault, lastsMs: oneOf(FREEZES_MS) };
    if (name === 'wrong-clock') return { ...fault, size: oneOf([-1, 1]) * oneOf(CLOCK_ERRORS_MS) };
    if (name === 'few-connections') return { ...fault, size: between(1, 4) };
    if (name === 'slow-commits') return { ...fault, lastsMs: 3 * fault.lastsMs, size: oneOf([5, 25, 100]) };
    return fault;
  }

  /** Deals from a shuffled deck, so that no fault comes again before all others have come. */
  function lane(names: readonly Fault['name'][]): Fault[] {
    const faults: Fault[] = [];
    const deck: Fault['name'][] = [];
    for (let leftMs = minutes * 60_000; leftMs > 0;) {
      if (deck.length === 0) deck.push(...shuffled(names.filter((name) => allowed.includes(name))));
      const name = deck.pop();
      if (name === undefined) break;
      const fault = draw(name);
      faults.push(fault);
      leftMs -= fault.afterMs + Math.max(fault.lastsMs, ELECTING.includes(name) ? ELECTION_MS : 0);
    }
    return faults;
  }

  const upgrades = allowed.includes('upgrade') && (random() < 1 / 3 || allowed.length < FAULTS.length);
  return {
    pooled: shuffled(ROLES).slice(between(0, 2)),
    upgrade: upgrades ? shuffled(ROLES) : [],
    hasDeadlyTask: allowed.includes('deadly-task'),
    lanes: [lane([...DATABASE_FAULTS, ...MONGODB_FAULTS]), lane(REPLICA_FAULTS)],
    poolMode: random() < 1 / 2 ? 'session' : 'transaction',
  };
}
