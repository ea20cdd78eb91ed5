// Sets up a fresh clone with nothing but Node and npm. Takes a few milliseconds if that is already done.
// .npmrc keeps npm from running the scripts of dependencies, so SQLite is built here; `--no-sqlite` only restores a kept build.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { hasSqlite } from './has-sqlite.mjs';

const root = join(import.meta.dirname, '..');
const [major, minor] = process.versions.node.split('.').map(Number);
if (major < 20 || (major === 20 && minor < 19)) {
  console.error(`Quorate's workspace needs Node 20.19 or newer; this is ${process.version}.`);
  process.exit(1);
}

/** The packages of a lock file that this machine needs, by path, with their versions. */
function packagesOf(file) {
  try {
    const { packages } = JSON.parse(readFileSync(join(root, file), 'utf8'));
    return new Map(Object.entries(packages).map(([path, entry]) => [path, entry]));
  } catch {
    return undefined;
  }
}

/** Links a new package of the workspace. `npm ci` would reinstall everything for that. */
function link(path, folder) {
  const place = join(root, path);
  if (existsSync(place)) return;
  mkdirSync(dirname(place), { recursive: true });
  symlinkSync(relative(dirname(place), join(root, folder)), place, 'junction');
}

function installed() {
  const wanted = packagesOf('package-lock.json');
  const present = packagesOf('node_modules/.package-lock.json');
  if (wanted === undefined || present === undefined) return false;
  for (const [path, entry] of wanted) {
    // Optional packages are other platforms' binaries; the root and the workspace folders are not installed.
    if (entry.optional || !path.includes('node_modules/')) continue;
    if (entry.link) {
      link(path, entry.resolved);
      continue;
    }
    // The list of installed packages may come from another copy of the folder.
    if (!existsSync(join(root, path))) return false;
    const found = present.get(path);
    if (found === undefined || found.version !== entry.version || found.resolved !== entry.resolved)
      return false;
  }
  return true;
}

/**
 * Points node-gyp at the headers beside the running Node, if it has them. Otherwise node-gyp downloads them.
 * This overrides npm's own `nodedir`, which can belong to another Node.
 */
function useLocalHeaders() {
  const prefix = dirname(dirname(process.execPath));
  if (existsSync(join(prefix, 'include/node/node.h'))) process.env.npm_config_nodedir = prefix;
}

function npm(what, ...args) {
  console.error(`[setup] ${what} ...`);
  const started = process.hrtime.bigint();
  const { status, error } = spawnSync('npm', args, {
    cwd: root,
    // Standard output belongs to the command that follows.
    stdio: ['ignore', 2, 2],
    shell: process.platform === 'win32',
  });
  if (error) console.error(error.message);
  if (status !== 0) process.exit(status ?? 1);
  console.error(`[setup] ready after ${Number((process.hrtime.bigint() - started) / 1_000_000_000n)} s`);
}

/** A build fits one major version of Node. Each is kept, because .ci/run changes between two versions. */
function provideSqlite() {
  const folder = join(root, 'node_modules/better-sqlite3');
  const inUse = join(folder, 'build/Release/better_sqlite3.node');
  const kept = join(folder, `builds/${process.platform}-${process.arch}-${process.versions.modules}.node`);
  if (existsSync(kept) && canLoad(kept)) return copyWhole(kept, inUse);
  // A process that has tried to load the build of another Node cannot load the right one afterwards.
  rmSync(inUse, { force: true });
  if (process.argv.includes('--no-sqlite')) return;
  useLocalHeaders();
  // Fully optimised, SQLite would take longer to compile than all tests spend in it.
  process.env.CFLAGS ??= '-O1';
  process.env.CXXFLAGS ??= '-O1';
  npm('fetching or compiling SQLite, this once', 'rebuild', 'better-sqlite3', '--ignore-scripts=false');
  if (!canLoad(inUse)) {
    console.error(
      `[setup] ${inUse} does not load in Node ${process.version}. Check that \`npm config get nodedir\` is unset or belongs to this Node.`,
    );
    process.exit(1);
  }
  copyWhole(inUse, kept);
}

/** Asks a new process, because this one may already have opened another build under the same path. */
function canLoad(build) {
  return spawnSync(process.execPath, ['-e', 'require(process.argv[1])', build]).status === 0;
}

/** Leaves no part of a file behind, and does not disturb a process that has loaded the old one. */
function copyWhole(from, to) {
  cpSync(from, `${to}.${process.pid}`);
  renameSync(`${to}.${process.pid}`, to);
}

if (!installed()) npm('installing dependencies with npm ci', 'ci', '--no-audit', '--no-fund');
if (!hasSqlite()) provideSqlite();
