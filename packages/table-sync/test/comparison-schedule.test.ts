import { expect, it } from 'vitest';
import { describeCopy } from '../src/commands/follow.js';
import { ComparisonSchedule, type Outcome } from '../src/core/comparison-schedule.js';

const START_MS = 1e12;
const HOUR_MS = 3_600_000;

/** Plays an hour in which each comparison takes two seconds, and returns the tables in their order. */
function play(
  definitionsAt: (nowMs: number) => Record<string, string>,
  verdict: Outcome['verdict'],
  restarts = false,
): string[] {
  const open = () => new ComparisonSchedule({ share: 0.01, everyMs: 60_000 });
  const compared: string[] = [];
  for (let [schedule, nowMs] = [open(), START_MS]; nowMs < START_MS + HOUR_MS; nowMs += 1_000) {
    const definitions = new Map(Object.entries(definitionsAt(nowMs)));
    schedule.meet(definitions);
    const { id = '', dueAtMs = Infinity } = schedule.next(definitions) ?? {};
    if (dueAtMs > nowMs) continue;
    compared.push(id);
    schedule.note(
      id,
      definitions.get(id) ?? '',
      { verdict, atMs: nowMs, costMs: 2_000, uncompared: [] },
      (nowMs += 2_000),
    );
    const text = schedule.save();
    if (restarts) (schedule = open()).load(text, nowMs);
  }
  return compared;
}

it.each([false, true])('gives the tables turns within one percent of the time (restarts: %s)', (restarts) => {
  expect(play(() => ({ a: '', b: '', c: '' }), 'equal', restarts).join('')).toBe('abc'.repeat(6));
});

it('bounds the time for a table that is altered again and again, and still compares the others', () => {
  const compared = play((nowMs) => ({ quiet: '', altered: String(nowMs) }), 'equal');
  expect(compared.filter((id) => id === 'quiet')).toHaveLength(18);
  expect(compared.filter((id) => id === 'altered').length).toBeLessThanOrEqual(HOUR_MS / 4 / 2_000);
});

it('repairs a table that keeps differing less and less often', () => {
  expect(play(() => ({ a: '' }), 'different')).toHaveLength(3);
});

it('shows the tables without a proof apart from the proven ones', () => {
  const tables = [
    { table: 'a', state: 'streaming' },
    { table: 'b', state: 'streaming', verifiedAtMs: 1_000 },
  ] as const;
  expect(describeCopy({ tables }, 2)).toBe(
    'following: a, b; lag 0.0 s; 2 rows so far; not yet proven: a; proven equal: b 1970-01-01T00:00:01Z',
  );
});
