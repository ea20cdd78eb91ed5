// Runs the tests of a release against today's packages; see "Keep old programs working" in docs/internals/releasing.md.
//
//   npm run check:behaviour                           the latest release's tests of public entry points that have changed or are gone
//   npm run check:behaviour -- sql outbox             those of some packages, or below some paths
//   npm run check:behaviour -- --except brokers       all but those of a package, or below a path; it can be repeated
//   npm run check:behaviour -- --release 1.2.0        those of another release, by its version or commit
//   npm run check:behaviour -- --workers 2            with fewer files at a time, on a busy machine
//   npm run check:behaviour -- --list                 runs nothing, and says which files would run, which are left out, and why
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { LAST_RELEASE, revisionOf } from '../releases.ts';
import { differencesOf, emptyPages } from './differences.ts';
import { selectTests } from './selection.ts';
import { installToday, lendHistory, unpack } from './tree.ts';
import {
  type Excuse,
  GROUNDS,
  hasGround,
  judge,
  type Outcome,
  OUTCOMES_FILE,
  type Verdict,
} from './verdict.ts';

const ADVICE = `
Fix the product. If a test asserted a wrong result, an internal detail, or one side of a decided contradiction between releases,
list it in api/behaviour.json with that reason.`;

/** This test packs the whole manual, so it needs every page although it names few. */
const PACKED_MANUAL = 'test/integration/packed-manual.test.ts';

const root = join(import.meta.dirname, '../..');
/** By the commit of each release, the oldest first. */
const excuses = JSON.parse(readFileSync(join(root, 'api/behaviour.json'), 'utf8')) as Record<
  string,
  Excuse[]
>;
const { values, positionals: names } = parseArgs({
  allowPositionals: true,
  options: {
    release: { type: 'string' },
    except: { type: 'string', multiple: true, default: [] },
    list: { type: 'boolean' },
    workers: { type: 'string' },
  },
});

const tree = mkdtempSync(join(tmpdir(), 'quorate-behaviour-'));
try {
  process.exitCode = await check(values.release ?? LAST_RELEASE);
} finally {
  rmSync(tree, { recursive: true, force: true });
}

async function check(release: string): Promise<number> {
  const commit = commitOf(release);
  if (commit === undefined)
    return refuse(`--release takes a released version or a commit of this clone; got "${release}"`);
  const groundless = Object.values(excuses)
    .flat()
    .find((excuse) => !hasGround(excuse));
  if (groundless !== undefined)
    return refuse(`An excuse begins with one of "${GROUNDS.join('", "')}"; got "${groundless.reason}"`);
  unpack(root, commit, tree);
  const { usable, leftOut } = selectTests(tree);
  const unknown = [...names, ...values.except].find((name) => !usable.some((file) => isBelow(file, name)));
  if (unknown !== undefined)
    return refuse(`${release} has no test of public entry points in "${unknown}"; --list shows its tests`);
  const isChosen = (file: string): boolean =>
    (names.length === 0 || names.some((name) => isBelow(file, name))) &&
    !values.except.some((name) => isBelow(file, name));
  const { tests: differing, repeatedPages } = differencesOf(tree, root, usable);
  const chosen = usable.filter(isChosen);
  const files = chosen.filter((file) => differing.has(file));
  const others = [...leftOut].filter(([file]) => isChosen(file));
  console.log(
    `${chosen.length} test files of ${release} use only public entry points, and ${files.length} of them differ from today's.`,
  );
  if (values.list === true) {
    for (const file of files) console.log(`  ${file} (by ${differing.get(file) ?? file})`);
    for (const [file, reason] of others) console.log(`  left out: ${file} (${reason})`);
    return 0;
  }
  if (files.length === 0) return 0;
  if (!files.includes(PACKED_MANUAL)) emptyPages(tree, repeatedPages);
  installToday(root, tree);
  lendHistory(root, tree);
  const outcomes = await run(files);
  if (outcomes.length === 0) return refuse('The tests did not run to their end.');
  return report(
    judge(files, outcomes, Object.entries(excuses).find(([one]) => commit.startsWith(one))?.[1] ?? []),
  );
}

function commitOf(release: string): string | undefined {
  const args = ['rev-parse', '--verify', '--quiet', `${revisionOf(release)}^{commit}`];
  try {
    return execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trim();
  } catch {
    return undefined;
  }
}

/** Whether a test file belongs to the package, or lies at or below the path. */
function isBelow(file: string, name: string): boolean {
  const path = `${name.replace(/^@quorate\//, '').replace(/\/$/, '')}/`;
  return `${file}/`.startsWith(path) || file.startsWith(`packages/${path}`);
}

/** Runs the files with the release's own configuration of vitest. */
async function run(files: readonly string[]): Promise<Outcome[]> {
  // Servers that run as other users read files of the tree.
  chmodSync(tree, 0o755);
  // The tier `night` runs every file that is named, but early releases lack it. Without a tier, the other two run.
  const needsNight = files.some((file) => /^\/\/ @tier night$/m.test(readFileSync(join(tree, file), 'utf8')));
  const tier = needsNight ? 'night' : undefined;
  const vitest = spawn(
    process.execPath,
    [
      join(root, 'node_modules/vitest/vitest.mjs'),
      ...['run', '--reporter=default', `--reporter=${join(import.meta.dirname, 'reporter.ts')}`],
      ...(values.workers === undefined ? [] : [`--maxWorkers=${values.workers}`]),
      ...files,
    ],
    // With `CI`, a missing server fails its tests.
    {
      cwd: tree,
      stdio: 'inherit',
      env: { SEEDS: '2', ...process.env, CI: 'true', TEST_TIER: tier, TEST_RECORDS: undefined },
    },
  );
  // After an interruption, vitest stops its servers first, and the tree is removed afterwards.
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => vitest.kill(signal));
  await once(vitest, 'exit');
  const file = join(tree, OUTCOMES_FILE);
  return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as Outcome[]) : [];
}

function report(verdict: Verdict): number {
  print('These tests pass, so their excuses may go:', verdict.needlesslyExcused);
  print('These tests of the release fail today:', verdict.failed);
  if (verdict.failed.length > 0) console.log(ADVICE);
  console.log(
    `\n${verdict.passed} passed, ${verdict.failed.length} failed, ${verdict.excused.length} excused`,
  );
  return verdict.failed.length > 0 ? 1 : 0;
}

function print(heading: string, outcomes: readonly Outcome[]): void {
  if (outcomes.length > 0) console.log(`\n${heading}`);
  for (const { file, test } of outcomes) console.log(`  ${file}: ${test}`);
}

function refuse(message: string): number {
  console.error(message);
  return 2;
}
