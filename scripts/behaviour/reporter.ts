// Hands the outcome of each test from vitest's process to main.ts.
import { writeFileSync } from 'node:fs';
import type { Reporter, SerializedError, TestModule, TestRunEndReason } from 'vitest/node';
import { type Outcome, OUTCOMES_FILE, WHOLE_FILE } from './verdict.ts';

export default class OutcomeReporter implements Reporter {
  onTestRunEnd(
    modules: readonly TestModule[],
    unhandled: readonly SerializedError[],
    reason: TestRunEndReason,
  ): void {
    if (reason === 'interrupted') return;
    const outcomes: Outcome[] = [
      ...modules.flatMap(outcomesOf),
      ...unhandled.map(({ message }) => ({ file: 'unhandled error', test: message, passed: false })),
    ];
    writeFileSync(OUTCOMES_FILE, JSON.stringify(outcomes));
  }
}

function outcomesOf(module: TestModule): Outcome[] {
  const file = module.relativeModuleId;
  const tests = [...module.children.allTests()]
    .filter((test) => test.result().state !== 'skipped')
    .map((test) => ({ file, test: test.fullName, passed: test.result().state === 'passed' }));
  // A file that does not load, or a suite whose hook throws, has no test that failed.
  const suites = [...module.children.allSuites()].filter((suite) => suite.errors().length > 0);
  const broken = [...(module.errors().length > 0 ? [WHOLE_FILE] : []), ...suites.map((one) => one.fullName)];
  return [...tests, ...broken.map((test) => ({ file, test, passed: false }))];
}
