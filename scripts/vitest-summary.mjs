import { appendFileSync } from 'node:fs';

/** Files that take longer than this are listed, the slowest first. */
const LONG_S = 10;
const NAMED = 25;
/** The file that .ci/run prints last. A run of vitest that a test starts must not write to it. */
const { TEST_SUMMARY } = process.env;
delete process.env.TEST_SUMMARY;

// Ends a run with a list of the slowest files, and one plain line that any tool can read.
export default class SummaryReporter {
  onTestRunEnd(modules, unhandledErrors) {
    if (TEST_SUMMARY) appendFileSync(TEST_SUMMARY, failuresOf(modules, unhandledErrors).join(''));
    let passed = 0;
    let failed = 0;
    let skipped = 0;
    for (const module of modules) {
      for (const test of module.children.allTests()) {
        const { state } = test.result();
        if (state === 'passed') passed++;
        else if (state === 'skipped') skipped++;
        else failed++;
      }
      // A module that fails to load has no tests to fail.
      if (module.state() === 'failed' && module.errors().length > 0) failed++;
    }
    const longest = modules
      .map((module) => ({ file: module.relativeModuleId, seconds: secondsOf(module.diagnostic()) }))
      .filter(({ seconds }) => seconds >= LONG_S)
      .sort((a, b) => b.seconds - a.seconds)
      .slice(0, NAMED);
    if (longest.length > 0) {
      const lines = longest.map(({ file, seconds }) => `${seconds.toFixed(0).padStart(5)} s  ${file}\n`);
      process.stdout.write(`\nLongest files:\n${lines.join('')}`);
    }
    const notRun = modules.flatMap(notRunOf);
    if (notRun.length > 0) process.stdout.write(`\nNot run, for want of a program:\n${notRun.join('')}`);
    process.stdout.write(
      `\n${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ''}\n`,
    );
  }
}

/** A line for each error of a file, a suite or a test, and for each that nobody handled. */
function failuresOf(modules, unhandledErrors) {
  const lines = (where, errors = []) =>
    errors.map(({ message }) => `FAIL ${where}: ${String(message).slice(0, 400)}\n`);
  return modules
    .flatMap((module) => [
      ...[module, ...module.children.allSuites()].flatMap((one) =>
        lines(module.relativeModuleId, one.errors()),
      ),
      ...[...module.children.allTests('failed')].flatMap((test) =>
        lines(`${module.relativeModuleId} > ${test.fullName}`, test.result().errors),
      ),
    ])
    .concat(
      unhandledErrors.flatMap((error) =>
        lines(`unhandled in ${error.VITEST_TEST_PATH ?? 'the run'}`, [error]),
      ),
    );
}

/** A line about what a file left out because a server or the browser is missing, if it did. */
function notRunOf(module) {
  const tasks = [module, ...module.children.allSuites(), ...module.children.allTests()];
  const missing = new Set(tasks.flatMap((task) => task.meta().missing ?? []));
  if (missing.size === 0) return [];
  const tests = [...module.children.allTests()];
  const skipped = tests.filter((test) => test.result().state === 'skipped').length;
  const part = skipped === tests.length ? 'all' : `${skipped} of ${tests.length} tests`;
  return [`  ${module.relativeModuleId}: ${part} (${[...missing].join(', ')})\n`];
}

/** The time from the first import to the last hook. */
function secondsOf({ setupDuration, collectDuration, duration }) {
  return (setupDuration + collectDuration + duration) / 1_000;
}
