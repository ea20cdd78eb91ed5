// One run: start the bank, upgrade it and roll it back, inflict the faults, wait for it to recover, close it, and audit the books.
import { describeError, systemRuntime } from '@quorate/runtime';
import { LAST_RELEASE } from '../../scripts/releases.js';
import { type Database, LOCKS, ORDERS_PER_SECOND, trueTimeUs } from './bank/protocol.js';
import type { Programs } from './bundle.js';
import { inflict, superviseImporter, type World } from './faults.js';
import { Fleet, ROLES } from './fleet.js';
import { mongoVenue } from './mongodb.js';
import { mysql } from './mysql.js';
import { drawPlan, type Fault, type FaultName, faultsOn, type Plan } from './plan.js';
import { postgres } from './postgres.js';
import { sqlVenue } from './venue.js';
import { NAMES_A_QUEUE, PATIENCE_MS, pause } from './waiting.js';

export interface ChaosOptions {
  readonly programs: Programs;
  readonly database: Database;
  readonly seed: number;
  /** How long faults are drawn for. Starting and recovering come on top. */
  readonly minutes: number;
  /** How many orders arrive in a second. */
  readonly orders?: number;
  /** @defaultValue all */
  readonly faults?: readonly FaultName[] | undefined;
  readonly log?: (line: string) => void;
  /** Runs after the audit of a run that failed, while its database is still there. */
  readonly onFailure?: ((url: string, findings: readonly string[]) => Promise<void>) | undefined;
}

export interface ChaosResult {
  /** Empty if the run has passed. */
  readonly findings: readonly string[];
  /** How many facts of each kind were witnessed. */
  readonly counts: Readonly<Record<string, number>>;
  /** A line for each kind of warning and of failed request. */
  readonly warnings: readonly string[];
}

type Say = (line: string) => void;

/** How long two releases work side by side before the next replica is replaced. */
const MIXED_MS = 2_000;

export async function runChaos(options: ChaosOptions): Promise<ChaosResult> {
  const { programs, database, seed, minutes, orders = ORDERS_PER_SECOND, faults, log, onFailure } = options;
  const plan = drawPlan(seed, minutes, faults ?? faultsOn(database));
  const startedMs = systemRuntime.monotonic();
  const seconds = (atMs = systemRuntime.monotonic()): string => ((atMs - startedMs) / 1_000).toFixed(1);
  const say: Say = (line) => log?.(`${seconds().padStart(6)} s  ${line}`);

  const program = await programs.current(database);
  const isOld = plan.upgrade.length > 0;
  const firstProgram = isOld ? await programs.lastRelease() : program;
  await using venue = await (database === 'mongodb'
    ? mongoVenue()
    : sqlVenue({ postgres, mysql }[database], plan.pooled, plan.poolMode));
  await using fleet = new Fleet({ database, seed, orders, urlOf: (role) => venue.urlOf(role) });
  const world = { venue, fleet, program };

  fleet.facts.push({ table: 'clock', row: { true_us: trueTimeUs(), wall_ms: systemRuntime.now() } });

  const failures: string[] = [];
  try {
    const pooled =
      database === 'mongodb' ? '' : `; behind the pooler in ${plan.poolMode} mode: ${plan.pooled.join(', ')}`;
    say(`start on ${isOld ? LAST_RELEASE : 'the working tree'}${pooled}`);
    await Promise.all(ROLES.map((role) => fleet.start(role, firstProgram, { retriesStart: false })));
    await untilAllWorks(fleet);
    if (isOld) await upgrade(plan, world, firstProgram, say);
    const lanes = await Promise.allSettled([
      ...plan.lanes.map((lane) => inflictAll(lane, world, say)),
      ...(plan.hasDeadlyTask
        ? [superviseImporter(world).then((deaths) => say(`the deadly task has ended after ${deaths} deaths`))]
        : []),
    ]);
    for (const lane of lanes) if (lane.status === 'rejected') throw lane.reason;
    say('recover');
    await untilAllWorks(fleet);
    say('finish the work that is owed');
    await settle(world);
    say('close');
    await Promise.all(ROLES.map((role) => fleet.close(fleet.of(role))));
  } catch (error) {
    failures.push(describeError(error));
  }

  // After a failure the replicas still take orders, which the audit must not expect in what it has read before.
  const audited = await venue
    .audit([...fleet.facts])
    .catch((error: unknown) => [`no audit: ${describeError(error)}`]);
  const findings = [...fleet.deaths, ...failures, ...audited];
  if (findings.length > 0) await onFailure?.(venue.url(), findings);
  const counts: Record<string, number> = {};
  for (const { table } of fleet.facts) counts[table] = (counts[table] ?? 0) + 1;
  const warnings = [...fleet.warnings].map(
    ([kind, times]) => `${times.length} × from ${seconds(times[0])} to ${seconds(times.at(-1))} s: ${kind}`,
  );
  return { findings, counts, warnings };
}

/**
 * Upgrades, rolls back and upgrades again, one replica after the other. No fault falls into this time: the last release has its own
 * known ones.
 */
async function upgrade(plan: Plan, { fleet, program }: World, lastRelease: string, say: Say): Promise<void> {
  for (const next of [program, lastRelease, program]) {
    for (const role of plan.upgrade) {
      say(`${next === program ? 'upgrade' : 'roll back'} ${role}`);
      const replaced = fleet.of(role);
      await fleet.start(role, next, { retriesStart: false });
      await fleet.close(replaced);
      await pause(MIXED_MS);
    }
    await untilAllWorks(fleet);
  }
}

async function inflictAll(lane: readonly Fault[], world: World, say: Say): Promise<void> {
  for (const fault of lane) {
    await pause(fault.afterMs);
    if (world.fleet.deaths.length > 0) return;
    const { name, role, size, lastsMs } = fault;
    const victim = ['freeze', 'wrong-clock', 'kill', 'deployment'].includes(name) ? ` of ${role}` : '';
    say(`${name}${victim}${size === 0 ? '' : ` (${size})`} for ${lastsMs} ms`);
    await inflict(fault, world);
    say(`  end of ${name}`);
  }
}

/** Waits until each server has taken a new order, each lock was held anew, and the job `interest`, the partner's topic and a task have run again. */
async function untilAllWorks(fleet: Fleet): Promise<void> {
  const known = fleet.facts.length;
  const untilFact = (what: string, matches: (fact: Fleet['facts'][number]) => boolean): Promise<void> =>
    fleet.until(what, () => fleet.facts.slice(known).some(matches));
  for (const { name } of [fleet.of('web'), fleet.of('both')])
    await untilFact(`${name} takes orders`, ({ table, replica }) => table === 'accepted' && replica === name);
  for (const lock of LOCKS)
    await untilFact(`${lock} is granted`, (fact) => fact.table === 'hold' && fact.row.name === lock);
  await untilFact('the job runs', (fact) => fact.table === 'tick_run' && fact.row.job === 'interest');
  await untilFact('the partner is called', ({ table }) => table === 'partner_call');
  await untilFact('a task runs', ({ table }) => table === 'print_run');
}

/** The latest tick that the job `fee` has begun. */
function newestFee({ facts }: Fleet): number {
  return facts.reduce(
    (newest, { table, row }) =>
      table === 'tick_run' && row.job === 'fee' ? Math.max(newest, row.tick_ms) : newest,
    0,
  );
}

/** Ends the requests, and waits for as long as the owed work shrinks. The audit names what is left. */
async function settle({ venue, fleet }: World): Promise<void> {
  const replicas = ROLES.map((role) => fleet.of(role));
  for (const replica of replicas) fleet.send(replica, { kind: 'rest' });
  await fleet.until('all requests are answered', () => replicas.every(({ isResting }) => isResting));

  const restedMs = systemRuntime.now();
  for (let tickMs = 0; tickMs <= restedMs; tickMs = newestFee(fleet))
    await fleet.until('the job of every tick catches up further', () => newestFee(fleet) > tickMs);

  let [least, dueMs] = [Infinity, Infinity];
  while (least > 0 && systemRuntime.monotonic() < dueMs && fleet.deaths.length === 0) {
    await pause(1_000);
    const owed = await venue.countOwed();
    if (owed < least) [least, dueMs] = [owed, systemRuntime.monotonic() + PATIENCE_MS];
  }
  if (least > 0 && fleet.deaths.length === 0 && !replicas.some(({ health }) => NAMES_A_QUEUE.test(health)))
    throw new Error(
      `${least} events, sagas and tasks are overdue, and no replica names a queue: ${replicas.map(({ health }) => health).join('; ')}`,
    );
  for (const replica of replicas)
    await fleet
      .until(`${replica.name} is healthy`, () => replica.health === 'working')
      .catch((error: unknown) => {
        throw new Error(`${describeError(error)}; it is ${replica.health}`);
      });
}
