// The ends of the last hour, for the charts of sagas and of tasks.
import type { EndedMinute, SagaSurvey, SurveyFilter } from '@quorate/tcc-saga';

type Points = [atMs: number, value: number][];

/** Reads the whole hour once for a filter, and after that only the minutes that may have changed. */
export function lastHour(
  survey: SagaSurvey,
): (filter: Omit<SurveyFilter, 'withinMs'>) => Promise<EndedMinute[]> {
  let last: { readonly key: string; readonly hour: EndedMinute[] } | undefined;
  return async (filter) => {
    const key = JSON.stringify(filter);
    const known = last?.key === key ? last.hour : [];
    let fresh = await survey.minutes(known.length === 0 ? 60 : 2, filter);
    if (known.length > 0 && (fresh[0]?.atMs ?? 0) > (known.at(-1)?.atMs ?? 0))
      fresh = await survey.minutes(60, filter);
    last = {
      key,
      hour: [...known.filter(({ atMs }) => atMs < (fresh[0]?.atMs ?? Infinity)), ...fresh].slice(-60),
    };
    return last.hour;
  };
}

/** The present minute is filled up from the one before, or each chart would end in a drop. */
export function rateOf(hour: readonly EndedMinute[], figure: (minute: EndedMinute) => number): Points {
  const figures = hour.map(figure);
  return hour.map((minute, index) => {
    const lacking = (1 - minute.lengthMs / 60_000) * (figures[index - 1] ?? 0);
    return [minute.atMs + minute.lengthMs, figure(minute) + Math.round(lacking)];
  });
}

/** The mean time from beginning to end, in seconds. */
export function meanTimeOf(hour: readonly EndedMinute[]): Points {
  return hour
    .filter(({ ended }) => ended > 0)
    .map(({ atMs, lengthMs, meanMs }) => [atMs + lengthMs, Math.round(meanMs / 10) / 100]);
}
