import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type Account, Supervisor } from './supervised.js';

/** The folders with a copy of a new server's data, by the name of their template. They last as long as this process. */
const templates = new Map<string, string>();

/** Makes `folder/data` with `initialise` the first time, and by copying that result afterwards. */
export async function fromTemplate(
  name: string,
  folder: string,
  account: Account | undefined,
  initialise: () => Promise<void>,
): Promise<void> {
  const supervisor = Supervisor.shared();
  const copy = (from: string, to: string): Promise<unknown> =>
    supervisor.run({ command: 'cp', args: ['-Rp', join(from, 'data'), to] }, account);
  const known = templates.get(name);
  if (known !== undefined) {
    await copy(known, folder);
    return;
  }
  await initialise();
  const made = await supervisor.folder('quorate-template-', account);
  await copy(folder, made);
  // MySQL keeps its identity here, and draws a new one if the file is missing.
  await rm(join(made, 'data', 'auto.cnf'), { force: true });
  templates.set(name, made);
}
