// Compares the outcomes of a release's tests with the failures that api/exceptions.json excuses.
import type { Excuse } from '../surface/exceptions.ts';

/** The file, in the release's tree, to which the reporter writes the outcomes. */
export const OUTCOMES_FILE = 'outcomes.json';
/** Stands for the name of a test where its file did not load, or ran no test. */
export const WHOLE_FILE = '(the whole file)';

export interface Outcome {
  readonly file: string;
  /** The names of the test's suites and its own, joined by ` > `. */
  readonly test: string;
  readonly passed: boolean;
}

export interface Verdict {
  readonly passed: number;
  readonly excused: readonly Outcome[];
  readonly failed: readonly Outcome[];
  /** Tests that passed although they are excused. */
  readonly needlesslyExcused: readonly Outcome[];
}

/** Sorts the outcomes of a run of `files`. An excuse covers only the tests that it names, and a file that ran no test fails. */
export function judge(
  files: readonly string[],
  outcomes: readonly Outcome[],
  excuses: readonly Excuse[],
): Verdict {
  const isExcused = ({ file, test }: Outcome): boolean =>
    excuses.some(({ tests }) => tests?.[file]?.includes(test));
  const passed = outcomes.filter((one) => one.passed);
  const notRun = files
    .filter((file) => !outcomes.some((one) => one.file === file))
    .map((file) => ({ file, test: WHOLE_FILE, passed: false }));
  const failed = [...outcomes.filter((one) => !one.passed), ...notRun];
  return {
    passed: passed.length,
    excused: failed.filter(isExcused),
    failed: failed.filter((one) => !isExcused(one)),
    needlesslyExcused: passed.filter(isExcused),
  };
}
