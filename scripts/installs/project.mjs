// Users' projects in fresh folders, and the tarballs that they install.
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { sleep, systemRuntime } from '@quorate/runtime';
import { hasDecorators } from '../decorators.mjs';
import { manifestOf, root, run } from '../packed.mjs';
import { environmentOf, snippetsOf, toCommonJs, toModule } from '../snippets.mjs';

/** The environment of a user's shell: without the settings of the npm that started this script, and without telemetry. */
export const userEnv = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^(npm_(?!config_(registry|cache|nodedir)$)|INIT_CWD$)/.test(name),
    ),
  ),
  NEXT_TELEMETRY_DISABLED: '1',
  CHECKPOINT_DISABLE: '1',
  DO_NOT_TRACK: '1',
  SCARF_ANALYTICS: 'false',
};

const folders = [];
process.once('exit', () => {
  for (const folder of folders) rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
});
// By default a signal ends the process without the event `exit`.
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => process.exit(128 + constants.signals[signal]));

/** A folder that is removed when the process ends. */
export function freshFolder() {
  folders.push(mkdtempSync(join(tmpdir(), 'quorate-project-')));
  return folders.at(-1);
}

/** The folder of a new, empty project with these fields in its manifest. */
export function newProject(fields = {}) {
  const folder = freshFolder();
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ name: 'service', private: true, ...fields }));
  return folder;
}

/** Runs a command in a project, and resolves with its output. A failure has the output in its message. */
export async function inProject(cwd, [command, ...args], env = {}) {
  try {
    return (
      await run(command, args, { cwd, env: { ...userEnv, ...env }, timeout: 1_200_000, maxBuffer: 2 ** 26 })
    ).stdout;
  } catch (error) {
    throw new Error(`${error.message}\n${error.stdout}`, { cause: error });
  }
}

/** Installs packages, and runs none of their scripts. */
export function install(project, ...packages) {
  return inProject(project, ['npm', 'install', '--no-audit', '--no-fund', '--ignore-scripts', ...packages]);
}

async function pack(...flags) {
  const command = ['npm', 'run', '--silent', 'pack', '--', '--to', freshFolder(), ...flags];
  return (await inProject(root, command)).trim().split('\n');
}

let bundle, singles;

/** The path of the tarball of `quorate`: that in `QUORATE_TGZ`, or one that the first call packs. */
export async function tarball() {
  return process.env.QUORATE_TGZ || (await (bundle ??= pack()))[0];
}

/** The paths of the single tarballs of the packages in these folders, or of all. */
export async function singleTarballs(...names) {
  const all = await (singles ??= pack('--single'));
  const fileOf = (name) => `quorate-${name}-${manifestOf(name).version}.tgz`;
  return names.length === 0 ? all : names.map((name) => all.find((path) => path.endsWith(fileOf(name))));
}

/** The code of the snippets in a page of the workspace. */
export function snippetsIn(folder, page = 'README.md') {
  return snippetsOf(readFileSync(join(root, folder, page), 'utf8')).map(({ code }) => code);
}

/** Runs a snippet as printed and from CommonJS, with the servers whose addresses it reads. It must print something. */
export async function runSnippet(project, code) {
  for (const [file, program] of [
    hasDecorators(code) ? ['snippet.mjs', toModule(code)] : ['snippet.mts', code],
    ['snippet.cjs', toCommonJs(code)],
  ]) {
    writeFileSync(join(project, file), program);
    const env = { ...userEnv, ...(await environmentOf(program)) };
    const { stdout } = await run(process.execPath, [file], { cwd: project, env, timeout: 120_000 });
    assert.notEqual(stdout.trim(), '', `${file} printed nothing:\n${program}`);
  }
}

/** Compiles imports of these entries from ESM and from CommonJS, without `skipLibCheck` and with only the types of ES2022 and Node. */
export async function compileEntries(project, entries) {
  const files = ['entries.mts', 'entries.cts'];
  const program = entries.map((entry, at) => `export * as entry${at} from '${entry}';\n`).join('');
  for (const file of files) writeFileSync(join(project, file), program);
  await inProject(project, [
    ...[process.execPath, join(root, 'node_modules/typescript7/bin/tsc'), '--checkers', '1'],
    ...['--strict', '--noEmit', '--target', 'es2022', '--module', 'nodenext', '--types', 'node'],
    ...['--typeRoots', join(root, 'node_modules/@types'), ...files],
  ]);
}

/** Copies an example of `examples/stacks`, and installs it. */
export async function installExample(name) {
  const project = join(freshFolder(), name);
  mkdirSync(project);
  cpSync(join(root, 'examples/stacks', name), project, { recursive: true });
  await install(project, await tarball());
  return project;
}

/** Repeats `check` until it no longer throws, for at most five minutes. */
export async function eventually(check) {
  for (
    const giveUpAt = systemRuntime.monotonic() + 300_000;
    ;
    await sleep(systemRuntime, 500, { keepAlive: true })
  ) {
    try {
      return await check();
    } catch (error) {
      if (systemRuntime.monotonic() > giveUpAt) throw error;
    }
  }
}
