import { writeFileSync } from 'node:fs';

/** Files that take longer than this are listed, the slowest first. */
const LONG_S = 10;
const NAMED = 10;
const PROGRESS_EVERY_S = 15;
/** The path, without an ending, of the records that .ci/run reads. A run of vitest that a test starts must not write them. */
const { TEST_RECORDS } = process.env;
delete process.env.TEST_RECORDS;

// Ends a run with a list of the slowest files, and one plain line that any tool can read. With `progress`, it also says
// now and then how far the run is.
export default class SummaryReporter {
  #hasProgress;
  #files = { all: 0, ended: 0, failed: 0 };
  #shownAtS = -Infinity;

  constructor({ progress = false } = {}) {
    this.#hasProgress = progress;
  }

  onTestRunStart(files) {
    this.#files = { all: files.length, ended: 0, failed: 0 };
  }

  onTestModuleEnd(module) {
    this.#files.ended++;
    if (module.state() === 'failed') this.#files.failed++;
    if (!this.#hasProgress || process.uptime() < this.#shownAtS + PROGRESS_EVERY_S) return;
    this.#shownAtS = process.uptime();
    const { all, ended, failed } = this.#files;
    const failures = failed > 0 ? `, ${failed} failed` : '';
    process.stdout.write(
      `[tests] ${ended} of ${all} files after ${this.#shownAtS.toFixed(0)} s${failures}\n`,
    );
  }

  onTestRunEnd(modules, unhandledErrors) {
    const files = modules
      .map((module) => ({
        file: module.relativeModuleId,
        state: module.state(),
        seconds: secondsOf(module.diagnostic()),
      }))
      .sort((a, b) => b.seconds - a.seconds);
    if (TEST_RECORDS) {
      const rows = files.map(({ file, state, seconds }) => `${seconds.toFixed(1)}\t${state}\t${file}\n`);
      writeFileSync(`${TEST_RECORDS}.tsv`, rows.join(''));
      writeFileSync(`${TEST_RECORDS}.failures`, failuresOf(modules, unhandledErrors).join(''));
    }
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
    const longest = files.filter(({ seconds }) => seconds >= LONG_S).slice(0, NAMED);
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
