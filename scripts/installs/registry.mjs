// Rehearses a release on a registry that this script starts on loopback. It sets the versions in a copy
// of the workspace, publishes, and installs each package alone with npm and pnpm. Then it releases a patch and mixes the versions.
//
//   npm run test:installs -- registry --serve     only publishes, and keeps the registry running until Ctrl+C
import assert from 'node:assert/strict';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import semver from 'semver';
import { build } from '../bundle.mjs';
import { manifestOf } from '../packed.mjs';
import { startRegistry } from './loopback-registry.mjs';
import { check, row } from './matrix.mjs';
import { inProject, runSnippet, snippetsIn } from './project.mjs';
import { bytesIn, OWN_MAX_KB } from './sizes.mjs';
import { copyWorkspace } from './workspace-copy.mjs';

const MANAGERS = ['npm', 'pnpm'];
const OPTIONAL = ['nestjs', 'opentelemetry'];
const SQL = '@quorate/sql';
const ON_SQL = ['@quorate/outbox', '@quorate/tcc-saga'];
const PG = `pg@${manifestOf('sql').devDependencies.pg}`;

build();
const workspace = await copyWorkspace();
const locked = workspace.locked();
await workspace.version();
assert.deepEqual(workspace.locked(), locked, 'release:version changed a library in the lock file');
const release = new Map(workspace.packages().map((one) => [one.name, one]));
for (const { name, version } of release.values())
  assert.match(version, /^[1-9]/, `${name} would be ${version}`);

const registry = await startRegistry();
const specOf = (name) => registry.specOf(release.get(name));
try {
  for (const { folder } of release.values()) await registry.publish(folder);
  console.log(`ok    ${release.size} packages are published`);
  if (process.argv.includes('--serve')) {
    console.log(`In a project:\n  echo '${registry.scope}' >> .npmrc\n  npm install ${specOf('quorate')}`);
    // Only a signal ends this.
    await new Promise(() => undefined);
  } else {
    await installEachAlone();
    await installBesideQuorate();
    await row('versions are mixed', mixVersions);
  }
} finally {
  registry.close();
}

async function installEachAlone() {
  const sizes = {};
  for (const { name, version, bin = {} } of release.values()) {
    for (const manager of MANAGERS) {
      await row(`${manager} installs ${name} alone`, async () => {
        const { folder, add } = registry.project(manager);
        await add(specOf(name));
        for (const file of ['LICENSE', 'README.md', 'CHANGELOG.md'])
          assert.ok(existsSync(join(folder, 'node_modules', name, file)), `it has no ${file}`);
        await inProject(folder, [process.execPath, '--eval', `require('${name}'); import('${name}')`]);
        for (const program of Object.keys(bin))
          assert.equal(
            (await inProject(folder, [`node_modules/.bin/${program}`, '--version'])).trim(),
            version,
          );
        if (manager === 'npm')
          sizes[name] = { version, installedKb: Math.round(bytesIn(join(folder, 'node_modules')) / 1_000) };
      });
    }
  }
  console.table(sizes);
  for (const [folder, maxKb] of Object.entries(OWN_MAX_KB)) {
    const { name } = manifestOf(folder);
    // A package has no size if its install failed or was not chosen.
    if (name in sizes)
      await check(`${name} installs at most ${maxKb} kB`, () => assert.ok(sizes[name].installedKb <= maxKb));
  }
}

/** `quorate` leaves out the packages that would bring a framework along. Their subpaths work once they are installed. */
async function installBesideQuorate() {
  for (const manager of MANAGERS) {
    await row(`${manager}: quorate finds the packages that are installed beside it`, async () => {
      const { folder, add } = registry.project(manager);
      await add(specOf('quorate'), ...OPTIONAL.map((name) => specOf(`@quorate/${name}`)));
      for (const subpath of OPTIONAL.map((name) => `quorate/${name}`))
        await inProject(folder, [process.execPath, '--eval', `require('${subpath}'); import('${subpath}')`]);
    });
  }
}

/** Services that have installed the release update `sql` first, and then the rest. */
async function mixVersions() {
  const services = [];
  for (const manager of MANAGERS) {
    const [singles, whole] = [registry.project(manager), registry.project(manager)];
    await singles.add(PG, ...[SQL, ...ON_SQL].map(specOf));
    await whole.add(PG, specOf('quorate'));
    services.push({ manager, singles, whole });
  }
  // The locks take `sql` as a peer.
  const locks = registry.project('npm');
  await locks.add(...[SQL, '@quorate/distributed-lock'].map(specOf));

  const patches = await releaseOf(SQL, 'patch');
  for (const { folder } of patches) await registry.publish(folder);
  const patchOf = (wanted) => patches.find(({ name }) => name === wanted);

  // npm installs a version that it is asked for by name, even against the pin of a peer.
  const isFlagged = ({ folder }) =>
    assert.rejects(inProject(folder, ['npm', 'ls', '--all']), /invalid: @quorate\/sql@/);
  await check('npm flags the patch of sql as the peer of the earlier locks', async () => {
    await locks.add(registry.specOf(patchOf(SQL)));
    await isFlagged(locks);
  });
  for (const { manager, singles, whole } of services) {
    const update = async ({ folder, add }, ...names) => {
      await add(...names.map((name) => registry.specOf(patchOf(name))));
      if (manager === 'npm') await inProject(folder, ['npm', 'ls', '--all']);
    };
    const runSinglesOn = async ({ version }) => {
      for (const name of ON_SQL) {
        assert.equal(await sqlVersionOf(singles, name), version);
        await runSnippet(singles.folder, snippetsIn(name.replace('@quorate', 'packages'))[0]);
      }
    };
    await check(`${manager}: single packages keep their version of sql beside its patch`, async () => {
      await update(singles, SQL);
      await runSinglesOn(release.get(SQL));
    });
    await check(`${manager}: single packages that are updated too run on the patch`, async () => {
      await update(singles, ...ON_SQL);
      await runSinglesOn(patchOf(SQL));
    });
    await check(`${manager}: quorate runs on a database from another version of sql`, async () => {
      await whole.add(registry.specOf(patchOf(SQL)));
      // The logs inside `quorate` take `sql` as a peer too, and npm gives some of them the service's version.
      if (manager === 'npm') await isFlagged(whole);
      assert.equal(await sqlVersionOf(whole, 'quorate'), release.get(SQL).version);
      await runSnippet(
        whole.folder,
        readFileSync(join(import.meta.dirname, 'programs/two-versions.mjs'), 'utf8'),
      );
    });
  }
  await releaseOf(SQL, 'minor');
}

async function releaseOf(name, type) {
  const next = semver.inc(workspace.packages()[0].version, type);
  workspace.addChangeset(name, type);
  const released = await workspace.version();
  await check(`a ${type} change of ${name} releases every package as a ${type}, with pins`, () => {
    assert.equal(released.length, release.size);
    for (const { version, dependencies, peerDependencies } of released) {
      assert.equal(version, next);
      for (const [used, range] of Object.entries({ ...dependencies, ...peerDependencies }))
        if (release.has(used)) assert.equal(range, next);
    }
  });
  return released;
}

/** The version of `sql` that an installed package loads. A new process finds it, because this one caches what it has resolved. */
async function sqlVersionOf({ folder }, name) {
  const home = realpathSync(join(folder, 'node_modules', name));
  return (
    await inProject(home, [process.execPath, '--print', `require('${SQL}/package.json').version`])
  ).trim();
}
