// Installs the toolkit into empty projects in every way that the README offers, runs the README's snippet in each from
// ESM and CommonJS, and prints the times. The install from git takes the last commit.
// `npm run check:install -- git tarball single` chooses ways.
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { manifestOf, root, run } from './packed.mjs';
import { environmentOf, snippetsOf, toCommonJs, toModule } from './snippets.mjs';

/** The last major version that runs on Node 20. */
const PNPM = 'pnpm@10';
const INSTALL = {
  npm: ['npm', 'install', '--no-audit', '--no-fund', '--prefer-offline'],
  pnpm: ['npx', '--yes', PNPM, 'add'],
};

const work = mkdtempSync(join(tmpdir(), 'quorate-install-'));
const { devDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const clients = ['pg', 'ioredis'].map((name) => `${name}@${devDependencies[name]}`);
const snippetsIn = (folder) =>
  snippetsOf(readFileSync(join(root, folder, 'README.md'), 'utf8')).map(({ code }) => code);
const snippets = snippetsIn('.');
// `npm run` passes on the settings of this workspace, which a user does not have.
const env = Object.fromEntries(
  Object.entries(process.env).filter(
    ([name]) => !/^npm_config_(ignore_scripts|engine_strict|local_prefix)$/.test(name),
  ),
);
const inside = (cwd, [program, ...args], more = {}) =>
  run(program, args, { cwd, env: { ...env, ...more }, timeout: 900_000, maxBuffer: 2 ** 26 });

const WAYS = {
  async git() {
    const project = await install('npm', 'the git URL', [`git+${pathToFileURL(root).href}`]);
    // A later install must leave what lies inside the package alone.
    await inside(project, INSTALL.npm);
    await useBundle(project);
  },

  async tarball() {
    const tarballs = await timed('npm run pack', () => pack());
    for (const manager of ['npm', 'pnpm']) await useBundle(await install(manager, 'the tarball', tarballs));
  },

  async single() {
    const all = await timed('npm run pack -- --single', () => pack('--single'));
    const some = (...names) =>
      all.filter((path) =>
        names.some((name) => path.endsWith(`quorate-${name}-${manifestOf(name).version}.tgz`)),
      );
    const few = some('runtime', 'sql', 'distributed-lock', 'outbox', 'inspector');
    const scoped = ['distributed-lock', 'outbox'].map((name) => snippetsIn(`packages/${name}`)[0]);
    for (const manager of ['npm', 'pnpm']) {
      const pair = await install(
        manager,
        'inspector and lock',
        some('runtime', 'distributed-lock', 'inspector'),
      );
      await inside(pair, [process.execPath, '--eval', "require('@quorate/inspector/locks')"]);
      await runSnippets(await install(manager, 'five single tarballs', few), scoped);
      await runSnippets(await install(manager, 'all single tarballs', all), scoped);
    }
  },
};

try {
  for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(WAYS)) {
    if (!Object.hasOwn(WAYS, name)) throw new Error(`${name} is none of ${Object.keys(WAYS).join(', ')}`);
    try {
      await WAYS[name]();
      console.log(`ok    ${name}`);
    } catch (error) {
      process.exitCode = 1;
      console.log(`FAIL  ${name}\n${[error.message, error.stdout].filter(Boolean).join('\n')}`);
    }
  }
} finally {
  rmSync(work, { recursive: true, force: true });
}

async function timed(what, action) {
  const started = process.hrtime.bigint();
  const result = await action();
  console.log(`${String((process.hrtime.bigint() - started) / 1_000_000_000n).padStart(6)} s  ${what}`);
  return result;
}

async function pack(...flags) {
  const { stdout } = await inside(root, ['npm', 'run', '--silent', 'pack', '--', '--to', work, ...flags]);
  return stdout.trim().split('\n');
}

/** Installs into a new, empty project, and returns its folder. */
async function install(manager, what, specs) {
  const project = mkdtempSync(join(work, 'project-'));
  writeFileSync(join(project, 'package.json'), '{ "name": "service", "private": true }\n');
  await timed(`${manager} installs ${what}`, () =>
    inside(project, [...INSTALL[manager], ...specs, ...clients]),
  );
  if (existsSync(join(project, 'node_modules/better-sqlite3'))) throw new Error('the install brought SQLite');
  return project;
}

async function runSnippets(project, codes) {
  for (const code of codes) {
    for (const [file, program] of [
      ['snippet.mjs', toModule(code)],
      ['snippet.cjs', toCommonJs(code)],
    ]) {
      writeFileSync(join(project, file), program);
      const { stdout } = await inside(project, [process.execPath, file], await environmentOf(program));
      if (stdout.trim() === '') throw new Error(`it printed nothing:\n${program}`);
    }
  }
}

/** The snippets run, the command answers, and the root entry has types that need no other package's. */
async function useBundle(project) {
  await runSnippets(project, snippets);
  await inside(project, ['node_modules/.bin/quorate', '--version']);
  const entries = readdirSync(join(project, 'node_modules/quorate/dist/subpaths'))
    // The API of OpenTelemetry and the driver of MongoDB are the only peers that a root entry needs.
    .filter((file) => file.endsWith('.js') && !['opentelemetry.js', 'mongodb.js'].includes(file))
    .map((file) => `quorate/${file.slice(0, -'.js'.length)}`);
  const program = ['quorate', ...entries]
    .map((entry, at) => `export * as entry${at} from '${entry}';\n`)
    .join('');
  const files = ['types.mts', 'types.cts'];
  for (const file of files) writeFileSync(join(project, file), program);
  const settings = ['--strict', '--noEmit', '--module', 'nodenext', '--types', 'node'];
  const compiler = [process.execPath, join(root, 'node_modules/typescript7/bin/tsc')];
  await inside(project, [
    ...compiler,
    ...settings,
    '--typeRoots',
    join(root, 'node_modules/@types'),
    ...files,
  ]);
}
