import { type RunnerTask, type RunnerTestSuite, TestRunner } from 'vitest';

/** The errors of `service`, `isolated` and `chromiumPath` for a program that cannot be had. */
const MISSING = /SERVICE_UNAVAILABLE: no (\w+) server|NO_BROWSER: install (chromium)/;

/**
 * Vitest's runner, except that a test, suite or file that failed for want of a server counts as skipped. Its `meta.missing`
 * names the server, for the list at the end of the run.
 */
export default class SkippingRunner extends TestRunner {
  /** A file that asked while it was loaded has failed before it runs. */
  override async onBeforeRunSuite(suite: RunnerTestSuite): Promise<void> {
    if (skipIfMissing(suite)) suite.mode = 'skip';
    await super.onBeforeRunSuite(suite);
  }

  override async onAfterRunSuite(suite: RunnerTestSuite): Promise<void> {
    // A test that failed for another reason still fails the run.
    skipIfMissing(suite);
    await super.onAfterRunSuite(suite);
  }

  override onAfterRunTask(test: RunnerTask): void {
    skipIfMissing(test);
    super.onAfterRunTask(test);
  }
}

function skipIfMissing({ result, meta }: RunnerTask): boolean {
  // The first error is the cause. Later ones come from hooks that clean up what was never made.
  const found = MISSING.exec(result?.errors?.[0]?.message ?? '');
  if (result === undefined || found === null) return false;
  result.state = 'skip';
  result.errors = [];
  Object.assign(meta, { missing: found[1] ?? found[2] });
  return true;
}
