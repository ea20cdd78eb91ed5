// Installs the tarballs beside the oldest supported and the newest published version of every peer.
// It fails when a peer has a new major version that our ranges leave out, because npm then refuses to install us.
//
// The suite runs one major version of some peers. A small program runs the oldest and the newest of these, on Node 22.
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { service } from '@quorate/testing';
import semver from 'semver';
import { manifestOf, published, run, versionOf } from '../packed.mjs';
import { row } from './matrix.mjs';
import { inProject, install, newProject, nodeOf, singleTarballs, tarball } from './project.mjs';

const RUN = ['better-sqlite3', 'ioredis', 'pg', 'undici'];
/** It needs a newer `@openfeature/core` than the oldest SDK does, so the two cannot share a project. */
const APART = '@openfeature/flagd-core';

const ranges = new Map();
for (const [name, range] of published().flatMap((one) =>
  Object.entries(manifestOf(one).peerDependencies ?? {}),
))
  if (!name.startsWith('@quorate/')) ranges.set(name, new Set(ranges.get(name)).add(range));

const { node, version: nodeVersion } = await nodeOf(22);

for (const age of ['oldest', 'newest']) await row(`the ${age} peers`, () => tryPeers(age));

async function versionAt(age, name) {
  const wanted = [...ranges.get(name)];
  const version =
    age === 'oldest'
      ? (await versionOf(name, wanted, age, nodeVersion)).slice(name.length + 1)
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

  const project = newProject();
  await install(project, bundle, ...RUN.map((name) => peers.get(name)));
  copyFileSync(join(import.meta.dirname, 'programs/peers.mjs'), join(project, 'program.mjs'));
  // Before version 13 the driver of SQLite has to be compiled, and the suite runs that version.
  const withSqlite = age === 'newest' ? ['--sqlite'] : [];
  process.stdout.write(
    await inProject(project, [node, 'program.mjs', ...withSqlite], {
      DATABASE_URL: await service('postgres'),
      REDIS_URL: await service('redis'),
    }),
  );
}
