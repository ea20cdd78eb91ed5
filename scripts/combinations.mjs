// Installs the packed tarballs as services of different ages would, and compiles and runs one program in each: with the
// oldest and the newest peers that a version of Node supports, TypeScript 5.4, 5.9 and 7, ESM and CommonJS.
//  Run by hand, `npm run test:peer-versions`, because it takes some minutes and asks the registry for what is newest. With part
// of a name, such as `node20` or `node24-esm-oldest`, it runs those combinations alone, and keeps their folders.
import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import semver from 'semver';
import { pack } from './bundle.mjs';
import { manifestOf, root, run, versionOf } from './packed.mjs';
import { environmentOf } from './snippets.mjs';

const COMBINATIONS = [
  { node: 20, modules: 'CommonJS', typescript: '5.4', peers: 'oldest' },
  { node: 20, modules: 'ESM', typescript: '5.9', peers: 'newest' },
  { node: 20, modules: 'CommonJS', typescript: '7', peers: 'newest' },
  { node: 22, modules: 'ESM', typescript: '5.4', peers: 'newest' },
  { node: 22, modules: 'CommonJS', typescript: '5.9', peers: 'oldest' },
  { node: 22, modules: 'ESM', typescript: '7', peers: 'oldest' },
  { node: 24, modules: 'CommonJS', typescript: '5.9', peers: 'newest' },
  { node: 24, modules: 'ESM', typescript: '5.4', peers: 'oldest' },
];
/** The packages that the program uses, directly and indirectly. */
const PACKAGES = ['distributed-lock', 'outbox', 'runtime', 'sql', 'tcc-saga'];
const PEERS = ['ioredis', 'kysely', 'mysql2', 'pg'];

const work = mkdtempSync(join(tmpdir(), 'quorate-combinations-'));
const npm = join(dirname(realpathSync((await run('which', ['npm'])).stdout.trim())), 'npm-cli.js');
const only = process.argv[2];
const nameOf = ({ node, modules, peers, typescript }) =>
  `node${node}-${modules.toLowerCase()}-${peers}-typescript${typescript}`;
const chosen = COMBINATIONS.filter((one) => nameOf(one).includes(only ?? ''));
if (chosen.length === 0)
  throw new Error(`no combination is named ${only}, only\n${COMBINATIONS.map(nameOf).join('\n')}`);

/** The binary of a version of Node, from npm. */
async function nodeOf(major) {
  if (semver.major(process.version) === major) return process.execPath;
  const name = `node-${process.platform}-${process.arch}`;
  const folder = join(work, `node-${major}`);
  mkdirSync(folder);
  await run(process.execPath, [npm, 'install', '--prefix', folder, `${name}@${major}`]);
  return join(folder, 'node_modules', name, 'bin', 'node');
}

/** The oldest or newest version of a peer that all packages allow and that runs on a version of Node. */
function peerOf(name, age, nodeVersion) {
  const ranges = PACKAGES.flatMap((one) => manifestOf(one).peerDependencies?.[name] ?? []);
  return versionOf(name, ranges, age, nodeVersion);
}

async function tryCombination({ node: major, modules, typescript, peers }, tarballs, env) {
  const node = await (nodes[major] ??= nodeOf(major));
  const version = (await run(node, ['--version'])).stdout.trim();
  const installed = await Promise.all(PEERS.map((name) => peerOf(name, peers, version)));
  console.log(`      with ${installed.join(', ')}`);

  const project = mkdtempSync(join(work, 'service-'));
  const type = modules === 'ESM' ? 'module' : 'commonjs';
  writeFileSync(join(project, 'package.json'), JSON.stringify({ name: 'service', private: true, type }));
  copyFileSync(join(root, 'scripts/combinations/program.ts'), join(project, 'program.ts'));
  const tools = [`typescript@${typescript}`, `@types/node@${major}`, '@types/pg@8'];
  const inProject = { cwd: project, env: { ...process.env, ...env }, timeout: 300_000 };
  const flags = ['--no-audit', '--no-fund', '--engine-strict'];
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

const nodes = {};
let failures = 0;
try {
  console.log(`Packing ${PACKAGES.length} packages`);
  const tarballs = await pack(PACKAGES, work);
  const env = await environmentOf(readFileSync(join(root, 'scripts/combinations/program.ts'), 'utf8'));
  for (const one of chosen) {
    console.log(nameOf(one));
    try {
      await tryCombination(one, tarballs, env);
      console.log('      ok');
    } catch (error) {
      failures++;
      console.log(`FAIL  ${[error.message, error.stdout, error.stderr].filter(Boolean).join('\n')}`);
    }
  }
} finally {
  if (only === undefined) rmSync(work, { recursive: true, force: true });
  else console.log(`The folders are in ${work}`);
}
process.exitCode = failures === 0 ? 0 : 1;
