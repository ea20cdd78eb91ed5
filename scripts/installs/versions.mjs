// Installs the packed tarballs as services of different ages would, and compiles and runs one program in each: with the
// oldest and the newest peers that a version of Node supports, TypeScript 5.4, 5.9 and 7, ESM and CommonJS.
import { copyFileSync, readFileSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { manifestOf, run, versionOf } from '../packed.mjs';
import { environmentOf } from '../snippets.mjs';
import { row } from './matrix.mjs';
import { newProject, nodeOf, singleTarballs, userEnv } from './project.mjs';

const COMBINATIONS = [
  { node: 20, modules: 'CommonJS', typescript: '5.4', peers: 'oldest' },
  { node: 20, modules: 'ESM', typescript: '5.9', peers: 'newest' },
  { node: 20, modules: 'CommonJS', typescript: '7', peers: 'newest' },
  { node: 22, modules: 'ESM', typescript: '5.4', peers: 'newest' },
  { node: 22, modules: 'CommonJS', typescript: '5.9', peers: 'oldest' },
  { node: 22, modules: 'ESM', typescript: '7', peers: 'oldest' },
  { node: 24, modules: 'CommonJS', typescript: '5.9', peers: 'newest' },
  { node: 24, modules: 'ESM', typescript: '5.4', peers: 'oldest' },
  { node: 26, modules: 'ESM', typescript: '7', peers: 'newest' },
  { node: 26, modules: 'CommonJS', typescript: '5.9', peers: 'oldest' },
];
/** The packages that the program uses, directly and indirectly. */
const PACKAGES = ['distributed-lock', 'outbox', 'runtime', 'sql', 'tcc-saga'];
const PEERS = ['ioredis', 'kysely', 'mysql2', 'pg'];
const PROGRAM = join(import.meta.dirname, 'programs/first-day.ts');

const npm = join(dirname(realpathSync((await run('which', ['npm'])).stdout.trim())), 'npm-cli.js');

for (const one of COMBINATIONS)
  await row(`node${one.node}-${one.modules.toLowerCase()}-${one.peers}-typescript${one.typescript}`, () =>
    tryCombination(one),
  );

/** The oldest or newest version of a peer that all packages allow and that runs on a version of Node. */
function peerOf(name, age, nodeVersion) {
  const ranges = PACKAGES.flatMap((one) => manifestOf(one).peerDependencies?.[name] ?? []);
  return versionOf(name, ranges, age, nodeVersion);
}

async function tryCombination({ node: major, modules, typescript, peers }) {
  const { node, version } = await nodeOf(major);
  const installed = await Promise.all(PEERS.map((name) => peerOf(name, peers, version)));
  console.log(`      with ${installed.join(', ')}`);

  const project = newProject({ type: modules === 'ESM' ? 'module' : 'commonjs' });
  copyFileSync(PROGRAM, join(project, 'program.ts'));
  const tarballs = await singleTarballs(...PACKAGES);
  const env = await environmentOf(readFileSync(PROGRAM, 'utf8'));
  const tools = [`typescript@${typescript}`, `@types/node@${major}`, '@types/pg@8'];
  const inProject = { cwd: project, env: { ...userEnv, ...env }, timeout: 300_000 };
  const flags = ['--no-audit', '--no-fund', '--ignore-scripts', '--engine-strict'];
  await run(node, [npm, 'install', ...flags, ...tarballs, ...installed, ...tools], inProject);

  // The settings that most services have: `nodenext`, or what `tsc --init` wrote for CommonJS before TypeScript 7.
  const commonJs = modules === 'CommonJS' && typescript !== '7';
  const resolution = commonJs
    ? ['--module', 'commonjs', '--moduleResolution', 'node']
    : ['--module', 'nodenext'];
  const compile = [
    '--strict',
    '--esModuleInterop',
    '--skipLibCheck',
    '--target',
    'es2022',
    '--types',
    'node',
  ];
  await run(node, ['node_modules/typescript/bin/tsc', ...compile, ...resolution, 'program.ts'], inProject);
  const { stdout, stderr } = await run(node, ['program.js'], inProject);
  if (stderr !== '' || stdout.trim().split('\n').length !== 5)
    throw new Error(`it printed\n${stdout}${stderr}`);
}
