import { chmodSync } from 'node:fs';
import { join } from 'node:path';
import { which } from './descriptor.js';
import { Supervisor } from './supervised.js';

const installed = new Map<string, Promise<string | undefined>>();

/**
 * Installs a package of conda-forge, once, into a folder that goes with this process, and returns the folder of its programs;
 * `undefined` where micromamba is missing or cannot have the package.
 */
export function condaPrograms(name: string): Promise<string | undefined> {
  const micromamba = which('micromamba');
  if (micromamba === undefined) return Promise.resolve(undefined);
  const programs = installed.get(name) ?? install(micromamba, name);
  installed.set(name, programs);
  return programs;
}

async function install(micromamba: string, name: string): Promise<string | undefined> {
  console.error(`[services] taking ${name} from conda-forge ...`);
  const supervisor = Supervisor.shared();
  const folder = await supervisor.folder('quorate-conda-');
  // Servers that refuse to run as root run as nobody.
  chmodSync(folder, 0o755);
  const prefix = join(folder, 'prefix');
  try {
    await supervisor.run({
      command: micromamba,
      args: [
        ...['create', '--yes', '--quiet', '--override-channels', '--channel', 'conda-forge'],
        ...['--prefix', prefix, name],
      ],
    });
    return join(prefix, 'bin');
  } catch (error) {
    console.error(`[services] ${String(error)}`);
    return undefined;
  }
}
