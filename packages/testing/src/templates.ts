import { createHash } from 'node:crypto';
import { chmodSync, existsSync } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type Account, Supervisor } from './supervised.js';

/** Names the folder in which the processes of one test run share their templates. Without it, each process has its own. */
export const TEMPLATES_VARIABLE = 'QUORATE_TEMPLATES';
/** The number of PostgreSQL servers in a row that have identities of their own. */
const IDENTITIES = 4;

let own: Promise<string> | undefined;
let started = 0;

/** Makes a folder for templates, to which servers that run as another user can write. It lasts as long as this process. */
export async function templatesFolder(): Promise<string> {
  const folder = await Supervisor.shared().folder('quorate-templates-');
  chmodSync(folder, 0o1777);
  return folder;
}

/**
 * The template for the next PostgreSQL server of a test file; none outside a test run. A copy has the system identifier of its
 * template, and tests of a replaced server need two that differ, so the templates take turns.
 */
export function nextPostgresTemplate(): { readonly template?: string } {
  return process.env[TEMPLATES_VARIABLE] === undefined ? {} : { template: String(started++ % IDENTITIES) };
}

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
  const parent = process.env[TEMPLATES_VARIABLE] ?? (await (own ??= templatesFolder()));
  const template = join(parent, createHash('sha256').update(name).digest('hex'));
  if (existsSync(template)) {
    await copy(template, folder);
    return;
  }
  await initialise();
  const draft = await supervisor.folder('draft-', account, parent);
  await copy(folder, draft);
  // MySQL keeps its identity here, and draws a new one if the file is missing.
  await rm(join(draft, 'data', 'auto.cnf'), { force: true });
  // This fails if another process was first.
  await rename(draft, template).catch(() => supervisor.remove(draft));
}
