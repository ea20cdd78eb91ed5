// Judges limits by the times at which handlers began and ended. It knows nothing of how they are kept.

/** The most of `times` that fall into one period. */
export function mostInPeriod(times: readonly number[], periodMs: number): number {
  const sorted = times.toSorted((a, b) => a - b);
  let [most, first] = [0, 0];
  for (const [last, time] of sorted.entries()) {
    while (time - (sorted[first] ?? time) >= periodMs) first++;
    most = Math.max(most, last - first + 1);
  }
  return most;
}

/** The most calls that ran at one moment. */
export function mostAtOnce(calls: readonly { readonly from: number; readonly to: number }[]): number {
  const counts = calls.map(
    ({ from }) => calls.filter((other) => other.from <= from && from < other.to).length,
  );
  return Math.max(0, ...counts);
}
