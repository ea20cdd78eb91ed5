// The packages in forms that install without a registry that has them.
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, posix } from 'node:path';
import { writePages } from './docs/packed-manual.mjs';
import { isOurs, manifestOf, published, root, run, withDependencies } from './packed.mjs';

/** The packages to pack for an install of `names`. The tarball of `quorate` has its dependencies inside. */
export function neededTarballs(names) {
  const small = withDependencies(names.filter((name) => name !== 'quorate'));
  return names.includes('quorate') ? ['quorate', ...small] : small;
}

/** Builds the packages in these folders, or all. Prints errors only. */
export function build(names = published()) {
  const filters = names.includes('quorate') ? [] : names.map((name) => `--filter=@quorate/${name}`);
  const turbo = join(root, 'node_modules/turbo/bin/turbo');
  execFileSync(process.execPath, [turbo, 'run', 'build', '--output-logs=errors-only', ...filters], {
    cwd: root,
    stdio: ['ignore', 2, 2],
    env: { ...process.env, TURBO_TELEMETRY_DISABLED: '1' },
  });
}

/** Packs built packages into a folder, `quorate` with all the others inside. Returns the paths of the tarballs. */
export async function pack(names, destination) {
  const tarballs = await packFolders(names, destination, (name, folder) =>
    name === 'quorate' ? bundleInto(folder) : singleInto(name, folder),
  );
  return tarballs.map(({ filename }) => join(destination, filename));
}

/** Packs built packages as a release publishes them, and returns npm's descriptions of the tarballs. */
export function packAsPublished(names, destination) {
  return packFolders(names, destination, copy);
}

async function packFolders(names, destination, write) {
  mkdirSync(destination, { recursive: true });
  const work = mkdtempSync(join(tmpdir(), 'quorate-pack-'));
  try {
    for (const name of names) write(name, join(work, name));
    const folders = names.map((name) => `./${name}`);
    const { stdout } = await run(
      'npm',
      ['pack', '--json', '--loglevel=error', '--pack-destination', destination, ...folders],
      { cwd: work, maxBuffer: 2 ** 26 },
    );
    const tarballs = JSON.parse(stdout);
    return names.map((name) => tarballs.find((one) => one.name === manifestOf(name).name));
  } finally {
    rmSync(work, { recursive: true });
  }
}

/**
 * Writes the package `quorate`, with all the others inside, into an empty folder. They lie in `dist/node_modules`, where Node,
 * TypeScript and bundlers find them, and where no package manager takes them for strays. The packages must be built.
 */
export function bundleInto(folder) {
  const inside = published().filter((name) => name !== 'quorate');
  copy('quorate', folder, { bundled: true });
  for (const name of inside) copy(name, join(folder, 'dist/node_modules/@quorate', name), { bundled: true });

  // Of a git URL npm reads `bin` and `dependencies` before anything is built, so the root manifest has those of the bundle.
  const { bin, dependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  for (const [name, range] of thirdParty('dependencies')) {
    if (dependencies[name] !== range)
      throw new Error(`add "${name}": "${range}" to the dependencies of the root package.json`);
  }
  mkdirSync(dirname(join(folder, bin.quorate)), { recursive: true });
  const program = posix.relative(posix.dirname(bin.quorate), manifestOf('quorate').bin.quorate);
  writeFileSync(join(folder, bin.quorate), `#!/usr/bin/env node\nimport '${program}';\n`, { mode: 0o755 });

  const own = manifestOf('quorate');
  // Another package's peer is the user's to choose, so it gets no range, only an entry in `peerDependenciesMeta`. pnpm and Yarn
  // link such a peer. npm leaves it alone, whereas even for "*" it fetches and resolves all peers of the peer.
  const peers = thirdParty('peerDependencies').map(([name]) => name);
  const ranged = Object.entries(own.peerDependencies).filter(([name]) => !isOurs(name));
  writeManifest(folder, {
    ...own,
    bin,
    files: [...own.files, bin.quorate],
    dependencies,
    peerDependencies: Object.fromEntries(ranged),
    peerDependenciesMeta: Object.fromEntries(peers.map((name) => [name, { optional: true }])),
  });
}

/**
 * Writes one of the small packages into an empty folder, to be installed beside the tarballs of those that it needs.
 * - These become peers: pnpm asks the registry for a dependency, even if the project has its tarball.
 * - Our optional peers stay only in `peerDependenciesMeta`, so that npm asks no registry about them.
 */
function singleInto(name, folder) {
  copy(name, folder);
  const manifest = manifestOf(name);
  const dependencies = Object.entries(manifest.dependencies ?? {});
  const peers = Object.entries(manifest.peerDependencies ?? {});
  writeManifest(folder, {
    ...manifest,
    dependencies: Object.fromEntries(dependencies.filter(([one]) => !isOurs(one))),
    peerDependencies: Object.fromEntries([
      ...dependencies.filter(([one]) => isOurs(one)),
      ...peers.filter(([one]) => !isOurs(one)),
    ]),
  });
}

function writeManifest(folder, manifest) {
  const forUsers = { ...manifest, scripts: undefined, devDependencies: undefined };
  writeFileSync(join(folder, 'package.json'), `${JSON.stringify(forUsers, undefined, 2)}\n`);
}

/** Copies what is published of a package. The options are those of `writePages`. */
function copy(name, to, options) {
  for (const file of ['package.json', 'LICENSE', ...manifestOf(name).files]) {
    const path = join(root, 'packages', name, file);
    if (existsSync(path)) cpSync(path, join(to, file), { recursive: true });
  }
  writePages(name, to, options);
}

/** What the published packages name in a field of their manifests, other than each other, as pairs of name and range. */
function thirdParty(field) {
  return published()
    .flatMap((name) => Object.entries(manifestOf(name)[field] ?? {}))
    .filter(([name]) => !isOurs(name));
}
