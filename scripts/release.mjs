// Publishes the packages whose version is not on npm yet: `npm run release`. With `--dry-run` it packs all of them and lists what a
// user would get: sizes, and the packages of ours that an install brings along. Then it checks the tarballs as `check:packages` does.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { manifestOf, packed, published, root } from './packed.mjs';

/** The most kilobytes that one install may bring, unpacked. */
const MAX_INSTALL_KB = 9_000;
/** The same for the package `quorate`, which brings all the others. */
const MAX_WHOLE_KB = 22_000;

function run(program, ...args) {
  const { status } = spawnSync(program, args, { cwd: root, stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}

const npx = (...args) => run('npx', '--no-install', ...args);

npx('turbo', 'run', 'build', '--output-logs=errors-only');
if (process.argv.includes('--dry-run')) {
  await list();
  run(process.execPath, '--conditions=@quorate/source', '--import', 'tsx', 'scripts/check-packages.mjs');
} else npx('changeset', 'publish');

async function list() {
  const names = published();
  const folder = mkdtempSync(join(tmpdir(), 'quorate-release-'));
  const kilobytes = new Map();
  const rows = [];
  const tarballs = await packed(names, folder);
  for (const [at, name] of names.entries()) {
    const { size, unpackedSize, entryCount } = tarballs[at];
    kilobytes.set(name, unpackedSize / 1_000);
    rows.push({
      name,
      version: manifestOf(name).version,
      files: entryCount,
      packedKb: Math.round(size / 1_000),
    });
  }
  rmSync(folder, { recursive: true });
  for (const row of rows) {
    const brought = closure(row.name);
    row.installKb = Math.round([...brought].reduce((sum, name) => sum + kilobytes.get(name), 0));
    row.brings = [...brought].slice(1).join(' ') || 'nothing else';
  }
  console.table(rows);
  const limitOf = (name) => (name === 'quorate' ? MAX_WHOLE_KB : MAX_INSTALL_KB);
  const heavy = rows.filter(({ name, installKb }) => installKb > limitOf(name));
  for (const { name, installKb } of heavy)
    console.error(`${manifestOf(name).name}: an install brings ${installKb} kB, more than ${limitOf(name)}`);
  process.exitCode = heavy.length === 0 ? 0 : 1;
}

/** A package with all of ours that it depends on, itself first. */
function closure(name, found = new Set()) {
  found.add(name);
  for (const dependency of Object.keys(manifestOf(name).dependencies ?? {})) {
    const ours = dependency.startsWith('@quorate/') && dependency.slice('@quorate/'.length);
    if (ours && !found.has(ours)) closure(ours, found);
  }
  return found;
}
