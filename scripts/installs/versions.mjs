// Installs the packed tarballs as services of different ages would, and compiles and runs one program in each: with the
// oldest and the newest peers, TypeScript 5.4 to 7, ESM and CommonJS.
import assert from 'node:assert/strict';
import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { manifestOf, run, versionOf } from '../packed.mjs';
import { environmentOf } from '../snippets.mjs';
import { row } from './matrix.mjs';
import { inProject, install, newProject, singleTarballs, userEnv } from './project.mjs';

/** `type` is the field of the service's manifest, and `module` the option of its compiler. */
const COMBINATIONS = [
  { type: 'commonjs', typescript: '5.4', module: 'commonjs', peers: 'oldest' },
  { type: 'commonjs', typescript: '5.9', module: 'commonjs', peers: 'newest' },
  { type: 'commonjs', typescript: '5.9', module: 'nodenext', peers: 'oldest' },
  { type: 'commonjs', typescript: '7', module: 'nodenext', peers: 'newest' },
  { type: 'module', typescript: '5.4', module: 'nodenext', peers: 'newest' },
  { type: 'module', typescript: '6', module: 'nodenext', peers: 'newest' },
  { type: 'module', typescript: '7', module: 'nodenext', peers: 'oldest' },
];
/** The packages that the program uses, directly and indirectly. */
const PACKAGES = ['distributed-lock', 'outbox', 'runtime', 'sql', 'tcc-saga'];
const PEERS = ['ioredis', 'kysely', 'mysql2', 'pg'];
const PROGRAM = join(import.meta.dirname, 'programs/first-day.ts');

for (const one of COMBINATIONS)
  await row(`${one.type}-typescript${one.typescript}-${one.module}-${one.peers}`, () => tryCombination(one));

/** The oldest or newest version of a peer that all packages allow. */
function peerOf(name, age) {
  const ranges = PACKAGES.flatMap((one) => manifestOf(one).peerDependencies?.[name] ?? []);
  return versionOf(name, ranges, age);
}

async function tryCombination({ type, typescript, module, peers }) {
  const installed = await Promise.all(PEERS.map((name) => peerOf(name, peers)));
  console.log(`      with ${installed.join(', ')}`);

  const project = newProject({ type });
  copyFileSync(PROGRAM, join(project, 'program.ts'));
  const tools = [`typescript@${typescript}`, '@types/node@26', '@types/pg@8'];
  await install(project, '--engine-strict', ...(await singleTarballs(...PACKAGES)), ...installed, ...tools);

  await inProject(project, [
    ...[
      process.execPath,
      'node_modules/typescript/bin/tsc',
      '--strict',
      '--esModuleInterop',
      '--skipLibCheck',
    ],
    ...['--target', 'es2022', '--types', 'node', '--module', module, 'program.ts'],
  ]);
  const env = { ...userEnv, ...(await environmentOf(readFileSync(PROGRAM, 'utf8'))) };
  const { stdout, stderr } = await run(process.execPath, ['program.js'], {
    cwd: project,
    env,
    timeout: 300_000,
  });
  assert.equal(stderr, '');
  assert.equal(stdout.trim().split('\n').length, 5, stdout);
}
