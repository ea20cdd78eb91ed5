// Decides whether a sampled quantity keeps growing.

export interface Trend {
  /** The lowest sample of each quarter of the run. Peaks come and go with the load, while a leak raises the floor. */
  readonly floors: readonly number[];
  readonly isGrowing: boolean;
}

/** The first quarter fills caches and pools. A quantity grows if its floor then rises twice, each time by more than `noise`. */
export function trendOf(samples: readonly number[], noise: number): Trend {
  const edge = (quarter: number): number => Math.round((quarter * samples.length) / 4);
  const floors = [0, 1, 2, 3].map((quarter) => Math.min(...samples.slice(edge(quarter), edge(quarter + 1))));
  const [, second = 0, third = 0, fourth = 0] = floors;
  return { floors, isGrowing: third - second > noise && fourth - third > noise };
}
