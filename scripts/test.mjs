// Runs one tier of the tests: `quick` for `npm test`, `slow` for `npm run test:slow`. The first line of a file names its tier.
// `npm test` with arguments, such as a folder or `--changed`, chooses among both tiers, with all their seeds, unless TEST_TIER is set.
import { spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { drillNotice, drillsOf } from './changed-drills.mjs';
import { hasSqlite } from './has-sqlite.mjs';

const root = join(import.meta.dirname, '..');
const SETUP = [process.execPath, [join(root, 'scripts/setup.mjs')], { stdio: 'inherit' }];
const OWN_SERVER = /^((DATABASE|PGBOUNCER|MYSQL|MONGODB|REDIS|ETCD|AMQP|MQTT|NATS|SQS)_URL|KAFKA_BROKERS)$/;

const [tier, ...rest] = process.argv.splice(2);
if (tier === 'slow') process.env.TEST_TIER = tier;
else if (rest.length === 0) process.env.TEST_TIER ||= tier;

if (!hasSqlite()) {
  // A run of a few files could end before the compiler does.
  const needing = rest.length === 0 ? await testsUsingSqlite() : undefined;
  if (needing === undefined) exitIfFailed(spawnSync(...SETUP).status);
  else compileSqliteBeside(needing);
}
// With more room for short-lived objects, simulations need a quarter less CPU. package.json gives it to this process and its threads.
process.env.NODE_OPTIONS = `--max-semi-space-size=64 ${process.env.NODE_OPTIONS ?? ''}`.trim();
// Node 20 parses these certificates whenever a process starts, which triples the cost of a start. Only your own servers may need them.
if (process.env.TEST_TIER === 'quick' && !Object.keys(process.env).some((name) => OWN_SERVER.test(name)))
  delete process.env.NODE_EXTRA_CA_CERTS;
process.argv.push('run', ...withoutChanged(rest));
if (process.env.TEST_CHANGED_SINCE !== undefined && process.env.TEST_TIER !== 'night')
  await nameDrillsAtExit();
await import(pathToFileURL(join(root, 'node_modules/vitest/vitest.mjs')).href);

/** Leaves `--changed [commit]` to test/test-files.ts. Vitest would compile every test file to follow its imports. */
function withoutChanged(args) {
  const words = args.flatMap((word) => (word.startsWith('--changed=') ? word.split(/=(.*)/, 2) : word));
  const at = words.indexOf('--changed');
  if (at < 0) return words;
  const hasCommit = words[at + 1]?.startsWith('-') === false;
  process.env.TEST_CHANGED_SINCE = hasCommit ? words[at + 1] : 'HEAD';
  return [...words.toSpliced(at, hasCommit ? 2 : 1), '--passWithNoTests'];
}

/** The notice comes last, where it is seen. */
async function nameDrillsAtExit() {
  const { changedInGit } = await import('./changed-files.mjs');
  const notice = drillNotice(drillsOf(root, changedInGit(root, process.env.TEST_CHANGED_SINCE)));
  if (notice !== '') process.once('exit', () => console.log(`\n${notice}`));
}

/** `undefined` in a copy without git, which lists the files. */
async function testsUsingSqlite() {
  if (spawnSync('git', ['ls-files', '--error-unmatch', 'package.json'], { cwd: root }).status !== 0)
    return undefined;
  const { testsUsing } = await import('./changed-files.mjs');
  return testsUsing(root, 'better-sqlite3');
}

/** The tests that need SQLite start last, and wait while the file that lists them exists: see test/sqlite-pending.ts. */
function compileSqliteBeside(needing) {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-sqlite-'));
  process.env.TEST_SQLITE_PENDING = join(folder, 'tests');
  writeFileSync(process.env.TEST_SQLITE_PENDING, needing.map((file) => `${join(root, file)}\n`).join(''));
  const remove = () => rmSync(folder, { recursive: true, force: true });
  process.once('exit', remove);
  spawn(...SETUP).once('exit', (status) => {
    exitIfFailed(status);
    remove();
  });
}

function exitIfFailed(status) {
  if (status !== 0) process.exit(status ?? 1);
}
