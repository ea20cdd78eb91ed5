/**
 * The ticks of a job whose schedule a deployment changes. Pure.
 *
 * A schedule holds until a process with another one starts. Mostly the row just takes the new schedule. If ticks from before that
 * start are still due, it keeps the old one, and lists the change until they are dealt with.
 */
import { type Calendar, calendarFromText } from './calendar.js';
import type { JobState } from './job-state.js';

/** Calls `takeTicks` with the ticks that count for a process which has had the calendar `own` since `startedAt`. */
export function followSchedule(
  state: JobState,
  own: Calendar,
  startedAt: number,
  takeTicks: (calendar: Calendar) => void,
): void {
  // A process that started later may be gone again, and otherwise repeats its change.
  const changes = (state.changes ?? []).filter(({ since }) => state.doneUntil <= since && since <= startedAt);
  if ((changes.at(-1) ?? state).schedule !== own.text) changes.push({ schedule: own.text, since: startedAt });
  const calendarOf = (text: string): Calendar => (text === own.text ? own : (calendarFromText(text) ?? own));
  const joined = (): Calendar =>
    changes.reduce(
      (before, { schedule, since }) => join(before, since, calendarOf(schedule)),
      calendarOf(state.schedule),
    );
  const applyChanges = (): void => {
    for (const { schedule, since } of [...changes]) {
      if (state.nextAt !== null && state.nextAt <= since) return;
      changes.shift();
      state.schedule = schedule;
      state.nextAt = calendarOf(schedule).after(Math.max(state.doneUntil, since));
    }
  };
  applyChanges();
  takeTicks(joined());
  applyChanges();
  if (changes.length > 0) state.changes = changes;
  else delete state.changes;
}

/** The ticks of `before` up to `time`, and then those of `later`. */
function join(before: Calendar, time: number, later: Calendar): Calendar {
  return {
    text: before.text,
    after(from) {
      const next = before.after(from);
      return next !== null && next <= time ? next : later.after(Math.max(from, time));
    },
    span: (first, until) =>
      first <= time ? before.span(first, Math.min(until, time)) : later.span(first, until),
  };
}
