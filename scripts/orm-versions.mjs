// Publishes an event through the transactions of query builders and ORMs, each in its oldest and newest version that
// `@quorate/sql` supports, from packed tarballs.
//  Run by hand, `npm run test:orm-versions`. With part of a name, such as `knex`, it runs those clients alone.
import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pack } from './bundle.mjs';
import { manifestOf, root, run, versionOf } from './packed.mjs';
import { environmentOf } from './snippets.mjs';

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
const only = process.argv[2] ?? '';

const work = mkdtempSync(join(tmpdir(), 'quorate-orm-versions-'));
try {
  const tarballs = await pack(['outbox', 'runtime', 'sql'], work);
  for (const [name, range] of Object.entries(CLIENTS).filter(([name]) => name.includes(only))) {
    for (const age of ['oldest', 'newest']) {
      const client = await versionOf(name, [range], age, process.version);
      const project = mkdtempSync(join(work, 'service-'));
      writeFileSync(join(project, 'package.json'), '{ "private": true, "type": "module" }');
      copyFileSync(join(root, 'scripts/orm-versions/program.mjs'), join(project, 'program.mjs'));
      const env = { ...process.env, ...(await environmentOf('DATABASE_URL')) };
      const inProject = { cwd: project, env, timeout: 300_000 };
      // MikroORM loads what it finds of itself, and all of it must have one version.
      const core = name.startsWith('@mikro-orm/') ? [client.replace('postgresql', 'core')] : [];
      try {
        const flags = ['--no-audit', '--no-fund', '--ignore-scripts'];
        await run('npm', ['install', ...flags, ...tarballs, client, ...core, 'pg@8'], inProject);
        const { stdout } = await run(process.execPath, ['program.mjs', name], inProject);
        if (stdout.trim() !== 'ok') throw new Error(`it printed\n${stdout}`);
        console.log(`ok    ${client}`);
      } catch (error) {
        process.exitCode = 1;
        console.log(`FAIL  ${client}\n${[error.message, error.stdout].filter(Boolean).join('\n')}`);
      }
    }
  }
} finally {
  rmSync(work, { recursive: true, force: true });
}
