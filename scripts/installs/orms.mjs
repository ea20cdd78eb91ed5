// Publishes an event through the transactions of query builders and ORMs, each in its oldest and newest version that
// `@quorate/sql` supports, from packed tarballs.
import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { manifestOf, versionOf } from '../packed.mjs';
import { environmentOf } from '../snippets.mjs';
import { row } from './matrix.mjs';
import { inProject, install, newProject, singleTarballs } from './project.mjs';

const { peerDependencies } = manifestOf('sql');
/** Clients and their ranges. Those whose types the adapter does not import are no peers, and have theirs here. */
const CLIENTS = {
  kysely: peerDependencies.kysely,
  'drizzle-orm': peerDependencies['drizzle-orm'],
  knex: '>=2.0.0',
  typeorm: '>=0.3.0',
  '@mikro-orm/postgresql': '>=6.0.1', // 6.0.0 asks for the core of version 5
  postgres: '>=3.0.0',
};

for (const [name, range] of Object.entries(CLIENTS))
  for (const age of ['oldest', 'newest'])
    await row(`the ${age} ${name}`, async () => {
      const client = await versionOf(name, [range], age);
      console.log(`      with ${client}`);
      // MikroORM loads what it finds of itself, and all of it must have one version.
      const core = name.startsWith('@mikro-orm/') ? [client.replace('postgresql', 'core')] : [];
      const project = newProject({ type: 'module' });
      await install(project, ...(await singleTarballs('outbox', 'runtime', 'sql')), client, ...core, 'pg@8');
      copyFileSync(join(import.meta.dirname, 'programs/orms.mjs'), join(project, 'program.mjs'));
      const output = await inProject(
        project,
        [process.execPath, 'program.mjs', name],
        await environmentOf('DATABASE_URL'),
      );
      assert.equal(output.trim(), 'ok');
    });

for (const age of ['oldest', 'newest'])
  await row(`the ${age} Prisma 8`, async () => {
    const client = await versionOf('@prisma/orm-postgres', ['^8.0.1'], age);
    console.log(`      with ${client}`);
    // All of Prisma's packages must have one version.
    const parts = ['framework', 'family-sql', 'target-postgres', 'toolchain'].map((name) =>
      client.replace('postgres', name),
    );
    const project = newProject({ type: 'module' });
    await install(
      project,
      ...(await singleTarballs('outbox', 'runtime', 'sql', 'tcc-saga')),
      client,
      ...parts,
      'pg@8',
    );
    copyFileSync(join(import.meta.dirname, 'programs/prisma-8.mjs'), join(project, 'program.mjs'));
    await inProject(project, [process.execPath, 'program.mjs'], await environmentOf('DATABASE_URL'));
  });
