// A user's project in a fresh folder, with the tarball of `quorate` installed.
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sleep, systemRuntime } from '@quorate/runtime';
import { root, run } from '../packed.mjs';

/** The environment of a user's shell: without the settings of the npm that started this script, and without telemetry. */
export const userEnv = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^(npm_(?!config_(registry|cache)$)|INIT_CWD$)/.test(name),
    ),
  ),
  NEXT_TELEMETRY_DISABLED: '1',
  CHECKPOINT_DISABLE: '1',
};

/** A folder that is removed when the process ends. */
export function freshFolder() {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-project-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** The path of the tarball: that in `QUORATE_TGZ`, or a new one. */
export async function tarball() {
  if (process.env.QUORATE_TGZ) return process.env.QUORATE_TGZ;
  return (await run(process.execPath, [join(root, 'scripts/pack.mjs'), '--to', freshFolder()])).stdout.trim();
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
