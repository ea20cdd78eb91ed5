// Installs the tarballs beside the oldest supported and the newest published version of every peer.
// It fails when a peer has a new major version that our ranges leave out, because npm then refuses to install us.
//
// The suite runs one major version of some peers. A small program runs the oldest and the newest of these.
import { copyFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { service } from '@quorate/testing';
import semver from 'semver';
import { manifestOf, published, run, versionOf } from '../packed.mjs';
import { row } from './matrix.mjs';
import {
  inProject,
  install,
  newProject,
  runSnippet,
  singleTarballs,
  snippetsIn,
  tarball,
} from './project.mjs';

const RUN = ['better-sqlite3', 'ioredis', 'mongodb', 'pg', 'undici'];
/** It needs a newer `@openfeature/core` than the oldest SDK does, so the two cannot share a project. */
const APART = '@openfeature/flagd-core';

const ranges = new Map();
for (const [name, range] of published().flatMap((one) =>
  Object.entries(manifestOf(one).peerDependencies ?? {}),
))
  if (!name.startsWith('@quorate/')) ranges.set(name, new Set(ranges.get(name)).add(range));

for (const age of ['oldest', 'newest']) await row(`the ${age} peers`, () => tryPeers(age));

async function versionAt(age, name) {
  const wanted = [...ranges.get(name)];
  const version =
    age === 'oldest'
      ? (await versionOf(name, wanted, age)).slice(name.length + 1)
      : (await run('npm', ['view', name, 'version'])).stdout.trim();
  const narrow = wanted.find(
    (range) =>
      !semver.satisfies(version, range) ||
      (age === 'oldest' && semver.minVersion(range).major !== semver.major(version)),
  );
  if (narrow !== undefined)
    throw new Error(`the ${age} ${name} is ${version}, but a package asks for ${narrow}`);
  return `${name}@${version}`;
}

async function tryPeers(age) {
  const [bundle, singles] = [await tarball(), await singleTarballs()];
  const peers = new Map();
  for (const name of ranges.keys()) peers.set(name, await versionAt(age, name));
  console.log(`${age}: ${[...peers.values()].join(', ')}`);
  for (const [what, tarballs] of [
    ['quorate', [bundle]],
    ['the single packages', singles],
  ]) {
    for (const group of [[...peers.keys()].filter((name) => name !== APART), [APART]])
      await install(
        newProject(),
        '--package-lock-only',
        ...group.map((name) => peers.get(name)),
        ...tarballs,
      );
    console.log(`ok    npm installs ${what} beside them`);
  }

  const project = newProject({ allowScripts: { 'better-sqlite3': true } });
  await install(project, bundle, ...RUN.map((name) => peers.get(name)));
  copyFileSync(join(import.meta.dirname, 'programs/peers.mjs'), join(project, 'program.mjs'));
  // Before version 13, the driver of SQLite has to be compiled.
  if (age === 'oldest')
    await inProject(project, ['npm', 'rebuild', 'better-sqlite3'], {
      npm_config_build_from_source: 'true',
      npm_config_nodedir: dirname(dirname(process.execPath)),
    });
  process.stdout.write(
    await inProject(project, [process.execPath, 'program.mjs'], {
      DATABASE_URL: await service('postgres'),
      REDIS_URL: await service('redis'),
    }),
  );
  await runSnippet(project, snippetsIn('packages/mongodb')[0].replaceAll("'@quorate/", "'quorate/"));
  console.log('ok    mongodb runs a saga');
}
