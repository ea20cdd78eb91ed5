// Rehearses a release on a registry that this script starts on loopback: `npm run check:registry`. It sets the versions in a copy
// of the workspace, publishes, and installs each package alone with npm and pnpm. Then it releases a patch and mixes the versions.
//
//   npm run check:registry -- --serve     only publishes, and keeps the registry running until Ctrl+C
import assert from 'node:assert/strict';
import { once, setMaxListeners } from 'node:events';
import { existsSync, readFileSync, realpathSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { build } from '../bundle.mjs';
import { bytesIn, OWN_MAX_KB } from '../install-sizes.mjs';
import { manifestOf, root } from '../packed.mjs';
import { environmentOf, snippetsOf, toCommonJs, toModule } from '../snippets.mjs';
import { inProject } from '../stacks/project.mjs';
import { startRegistry } from './loopback.mjs';
import { copyWorkspace } from './workspace-copy.mjs';

const MANAGERS = ['npm', 'pnpm'];
const OPTIONAL = ['nestjs', 'opentelemetry'];
const SQL = '@quorate/sql';
const PG = `pg@${manifestOf('sql').devDependencies.pg}`;

const { values } = parseArgs({ options: { serve: { type: 'boolean' } } });
// Each temporary folder has a listener that removes it.
setMaxListeners(0, process);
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
  if (values.serve) {
    console.log(`In a project:\n  echo '${registry.scope}' >> .npmrc\n  npm install ${specOf('quorate')}`);
    await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);
  } else {
    await installEachAlone();
    await installBesideQuorate();
    await mixVersions();
  }
} finally {
  registry.close();
}

async function check(what, work) {
  try {
    await work();
    console.log(`ok    ${what}`);
  } catch (error) {
    process.exitCode = 1;
    console.log(`FAIL  ${what}\n${error.message}`);
  }
}

async function installEachAlone() {
  const sizes = {};
  for (const { name, version, bin = {} } of release.values()) {
    for (const manager of MANAGERS) {
      await check(`${manager} installs ${name} alone`, async () => {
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
    await check(`${name} installs at most ${maxKb} kB`, () => assert.ok(sizes[name].installedKb <= maxKb));
  }
}

/** `quorate` leaves out the packages that would bring a framework along. Their subpaths work once they are installed. */
async function installBesideQuorate() {
  for (const manager of MANAGERS) {
    await check(`${manager}: quorate finds the packages that are installed beside it`, async () => {
      const { folder, add } = registry.project(manager);
      await add(specOf('quorate'), ...OPTIONAL.map((name) => specOf(`@quorate/${name}`)));
      for (const subpath of OPTIONAL.map((name) => `quorate/${name}`))
        await inProject(folder, [process.execPath, '--eval', `require('${subpath}'); import('${subpath}')`]);
    });
  }
}

/** Services that have installed the release update nothing but `sql`. */
async function mixVersions() {
  const services = [];
  for (const manager of MANAGERS) {
    const [singles, whole] = [registry.project(manager), registry.project(manager)];
    await singles.add(
      PG,
      ...[SQL, '@quorate/outbox', '@quorate/tcc-saga', '@quorate/distributed-lock'].map(specOf),
    );
    await whole.add(PG, specOf('quorate'));
    services.push({ manager, singles, whole });
  }

  const patches = await releaseOf(SQL, 'patch');
  for (const { folder } of patches) await registry.publish(folder);
  const patch = patches.find(({ name }) => name === SQL);

  for (const { manager, singles, whole } of services) {
    const update = async ({ folder, add }) => {
      await add(registry.specOf(patch));
      if (manager === 'npm') await inProject(folder, ['npm', 'ls', '--all']);
    };
    await check(`${manager}: single packages run on the patch of sql`, async () => {
      await update(singles);
      for (const name of ['outbox', 'tcc-saga']) {
        assert.equal(sqlVersionOf(singles, `@quorate/${name}`), patch.version);
        await runProgram(singles, firstSnippetOf(name));
      }
    });
    await check(`${manager}: quorate runs on a database from another version of sql`, async () => {
      await update(whole);
      assert.equal(sqlVersionOf(whole, 'quorate'), release.get(SQL).version);
      await runProgram(whole, readFileSync(join(import.meta.dirname, 'two-versions.mjs'), 'utf8'));
    });
  }
  await releaseOf(SQL, 'minor');
}

async function releaseOf(name, type) {
  workspace.addChangeset(name, type);
  const released = await workspace.version();
  await check(`a ${type} change of ${name} releases only that package and quorate`, () =>
    assert.deepEqual(released.map((one) => one.name).sort(), [name, 'quorate']),
  );
  return released;
}

/** The version of `sql` that an installed package loads. */
function sqlVersionOf({ folder }, name) {
  const require = createRequire(realpathSync(join(folder, 'node_modules', name, 'package.json')));
  return require(`${SQL}/package.json`).version;
}

function firstSnippetOf(name) {
  return snippetsOf(readFileSync(join(root, 'packages', name, 'README.md'), 'utf8'))[0].code;
}

async function runProgram({ folder }, code) {
  for (const [file, program] of [
    ['program.mjs', toModule(code)],
    ['program.cjs', toCommonJs(code)],
  ]) {
    writeFileSync(join(folder, file), program);
    const output = await inProject(folder, [process.execPath, file], await environmentOf(program));
    assert.notEqual(output.trim(), '', `${file} printed nothing`);
  }
}
