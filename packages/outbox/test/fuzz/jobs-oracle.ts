// The rules of the manual for one job. It counts the ticks itself, and compares them with a ledger that the job writes and with the
// table of runs.
import assert from 'node:assert/strict';
import type { JobOptions, JobRun } from '@quorate/outbox';

export interface Period {
  readonly from: number;
  to: number;
}

/** A deployment. From `from` to `to`, replicas of the one before it run too. */
export interface Release extends Period {
  readonly periodMs: number;
  readonly options: JobOptions;
}

/** What a job writes into the database, so a fail-over takes it back too. */
export interface Entry {
  readonly tickAt: number;
  readonly at: number;
  readonly is: 'done' | 'thrown' | 'refused' | 'postponed' | 'declined';
}

/** All that happened to a name. */
export interface JobHistory {
  readonly releases: Release[];
  readonly pauses: Period[];
  /** The lives of the replicas that had it. */
  readonly lives: Period[];
  /** Its calls that ignored their signal. */
  readonly overruns: Period[];
  ledger: Entry[];
}

export interface World {
  /** A second, or a minute where everything takes sixty times as long. */
  readonly unit: number;
  /** The times of faults. */
  readonly storms: readonly Period[];
  /** Whether a run may have been interrupted. Short cuts and lost answers interrupt nothing. */
  readonly isRough: boolean;
  readonly calmSince: number;
}

/** In units: the lease of a run, and the pause between two surveys. */
export const [LEASE, POLL] = [30, 5];

/** Throws if a rule is broken, and otherwise returns the kinds of all ticks. */
export function judgeJob(job: JobHistory, all: readonly JobRun[], world: World): string[] {
  const { releases, pauses, lives, overruns, ledger } = job;
  const { unit, storms, isRough, calmSince } = world;
  const rows = all.filter((row) => !row.manual);
  const inForce = (from: number, to = from): Release[] =>
    releases.filter((release, at) => release.from < to && from <= (releases[at + 1]?.to ?? Infinity));
  const isNear = (periods: readonly Period[], at: number, before: number, after: number): boolean =>
    periods.some(({ from, to }) => from - before * unit <= at && at <= to + after * unit);

  for (const at of [
    ...ledger.map(({ tickAt }) => tickAt),
    ...rows.flatMap((row) => [row.tickAt, row.lastTickAt]),
  ])
    assert.ok(
      inForce(at).some(({ periodMs }) => at % periodMs === 0),
      `no release had the tick ${at}`,
    );
  for (const { ticks, tickAt, lastTickAt } of rows) {
    const [only, other] = inForce(tickAt, lastTickAt);
    if (only && !other)
      assert.equal(ticks, 1 + (lastTickAt - tickAt) / only.periodMs, 'skipped ticks are miscounted');
  }

  const kinds: string[] = [];
  const step = 10 * unit;
  for (let at = Math.ceil((releases[0]?.from ?? 0) / step) * step; at < calmSince + 335 * unit; at += step) {
    const isTickOf = inForce(at).map(({ periodMs }) => at % periodMs === 0);
    if (!isTickOf.includes(true)) continue;
    const check = (holds: boolean, what: string): void => assert.ok(holds, `the tick ${at} ${what}`);
    const [row, twice] = rows.filter((one) => one.tickAt <= at && at <= one.lastTickAt);
    check(twice === undefined, 'has two records');
    // While two schedules are deployed, only their common ticks are owed.
    if (isTickOf.includes(false)) continue;
    if (row === undefined) assert.fail(`the tick ${at} has no record`);
    const { outcome, reason } = row;
    const kind = outcome === 'skipped' ? String(reason) : outcome;
    kinds.push(kind);
    const options = inForce(at, row.endedAt + 1).map((release) => release.options);
    const calls = ledger.filter(({ tickAt }) => tickAt === at);
    const times = (is: Entry['is']): number => calls.filter((call) => call.is === is).length;
    const isPaused = pauses.some(({ from, to }) => from < at && at <= to);
    const earlier = all.filter((one) => one !== row && one.tickAt <= at && at <= one.endedAt);
    const isBusy = earlier.some(({ attempts }) => attempts > 0) || isNear(overruns, at, 0, LEASE);

    check(isPaused === (kind === 'paused'), `is ${kind}, ${isPaused ? 'within' : 'outside'} a pause`);
    if (outcome === 'succeeded') check(times('done') > 0, 'succeeded, and its work is lost');
    if (kind === 'declined') check(times('declined') > 0, 'was not declined by the job');
    else if (outcome === 'skipped') check(calls.length === 0, 'is skipped, and began');
    if (kind === 'missed')
      check(
        options.some(({ missed }) => missed !== 'all'),
        'is missed',
      );
    if (kind === 'busy')
      check(isBusy && options.some(({ overlap }) => overlap === 'skip'), 'is skipped as busy');
    if (at > calmSince + 275 * unit) check(outcome === 'succeeded', `is ${kind} in a calm`);
    if (options.every(({ interrupted, maxAttempts }) => interrupted === 'fail' && maxAttempts === 1))
      check(calls.length - times('postponed') <= 1, 'began twice');

    const isServed = lives.some(({ from, to }) => from <= at && at + 2 * POLL * unit <= to);
    const isAskedFor = all.some((one) => one.manual && Math.abs(one.tickAt - at) <= POLL * unit);
    if (
      isServed &&
      !isBusy &&
      !isAskedFor &&
      !isNear(pauses, at, POLL, 0) &&
      !isNear(storms, at, POLL, LEASE)
    ) {
      check((calls[0]?.at ?? Infinity) <= at + POLL * unit, 'was free to start, and did not within a poll');
      kinds.push('in time');
    }

    if (isRough || outcome === 'skipped') continue;
    check(times('done') === Number(outcome === 'succeeded'), `is done ${times('done')} times`);
    const allowed = options.map(({ maxAttempts = 1 }) => maxAttempts);
    check(times('thrown') <= Math.max(...allowed), 'had too many attempts');
    if (outcome === 'failed')
      check(calls.at(-1)?.is === 'refused' || times('thrown') >= Math.min(...allowed), 'lost an attempt');
  }
  return kinds;
}
