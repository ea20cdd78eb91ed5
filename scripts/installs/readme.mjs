// Installs the toolkit into empty projects in every way that the README offers, runs the README's snippets in each, and prints the
// times. The install from git takes the last commit.
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { manifestOf, published, root } from '../packed.mjs';
import { row } from './matrix.mjs';
import {
  compileEntries,
  freshFolder,
  inProject,
  newProject,
  runSnippet,
  singleTarballs,
  snippetsIn,
  tarball,
} from './project.mjs';

const INSTALL = {
  npm: ['npm', 'install', '--no-audit', '--no-fund', '--prefer-offline'],
  pnpm: ['npx', '--yes', 'pnpm@latest', 'add'],
};
const { devDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const clients = ['pg', 'ioredis'].map((name) => `${name}@${devDependencies[name]}`);

await row('npm installs the git URL', async () => {
  const project = await install('npm', [`git+${pathToFileURL(root).href}`]);
  // A later install must leave what lies inside the package alone.
  await inProject(project, INSTALL.npm);
  await useBundle(project);
});

for (const manager of Object.keys(INSTALL)) {
  await row(`${manager} installs the tarball`, async () =>
    useBundle(await install(manager, [await tarball()])),
  );
  await row(`${manager} installs inspector and lock`, async () => {
    const project = await install(manager, await singleTarballs('runtime', 'distributed-lock', 'inspector'));
    await inProject(project, [process.execPath, '--eval', "require('@quorate/inspector/locks')"]);
  });
  for (const [what, names] of [
    ['five', ['runtime', 'sql', 'distributed-lock', 'outbox', 'inspector']],
    ['all', []],
  ])
    await row(`${manager} installs ${what} single tarballs`, async () => {
      const project = await install(manager, await singleTarballs(...names));
      for (const name of ['distributed-lock', 'outbox'])
        await runSnippet(project, snippetsIn(`packages/${name}`)[0]);
    });
}

for (const name of published()) {
  await row(`the README of ${name} installs it`, async () => {
    const readme = readFileSync(join(root, 'packages', name, 'README.md'), 'utf8');
    const pack = /^npm run pack -- .*/m.exec(readme)[0].split(' ');
    const printed = await inProject(root, [...pack, '--to', join(freshFolder(), "Ada's tarballs")]);
    const project = newProject();
    await inProject(project, ['sh', '-c', printed.trim().split('\n').at(-1)]);
    // Resolving is enough here: the subject `packages` runs each snippet with the libraries that it needs.
    const imports = snippetsIn(`packages/${name}`)[0].match(/(?<=from )'@?quorate[^']*'/g);
    const program = `require('${manifestOf(name).name}'); for (const one of [${imports}]) require.resolve(one)`;
    await inProject(project, [process.execPath, '--eval', program]);
  });
}

/** Installs into a new, empty project, and returns its folder. */
async function install(manager, specs) {
  const [project, started] = [newProject(), process.uptime()];
  await inProject(project, [...INSTALL[manager], ...specs, ...clients]);
  console.log(`      the install took ${Math.round(process.uptime() - started)} s`);
  assert.ok(!existsSync(join(project, 'node_modules/better-sqlite3')), 'the install brought SQLite');
  return project;
}

/** The snippets run, the command answers, and the root entry has types that need no other package's. */
async function useBundle(project) {
  for (const code of snippetsIn('.')) await runSnippet(project, code);
  await inProject(project, ['node_modules/.bin/quorate', '--version']);
  const entries = readdirSync(join(project, 'node_modules/quorate/dist/subpaths'))
    // The API of OpenTelemetry and the driver of MongoDB are the only peers that a root entry needs.
    .filter((file) => file.endsWith('.js') && !['opentelemetry.js', 'mongodb.js'].includes(file))
    .map((file) => `quorate/${file.slice(0, -'.js'.length)}`);
  await compileEntries(project, ['quorate', ...entries]);
}
