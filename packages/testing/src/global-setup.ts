import { chmodSync } from 'node:fs';
import type { TestProject } from 'vitest/node';
import { startBroker } from './broker.js';
import { memoryFolder } from './memory-folder.js';
import { provisionFor } from './provision.js';
import { Supervisor } from './supervised.js';
import { TEMPLATES_VARIABLE, templatesFolder } from './templates.js';

/** Vitest's hook around a run: lends servers to its test files, then stops them and says which were used. */
export default async function setup({ vitest }: TestProject): Promise<() => Promise<void>> {
  await provisionFor(vitest.state.getPaths().filter((path) => /\/(integration|procedures)\//.test(path)));
  const broker = await startBroker();
  // Everything that the tests leave behind goes with the run, however it ends. Servers run as other users and need
  // access.
  const { TMPDIR } = process.env;
  const folder = await Supervisor.shared().folder('quorate-tests-', undefined, TMPDIR ?? memoryFolder());
  chmodSync(folder, 0o755);
  process.env['TMPDIR'] = folder;
  process.env[TEMPLATES_VARIABLE] = await templatesFolder();
  return async () => {
    Reflect.deleteProperty(process.env, TEMPLATES_VARIABLE);
    if (TMPDIR === undefined) delete process.env['TMPDIR'];
    else process.env['TMPDIR'] = TMPDIR;
    for (const { name, version, origin, startedInMs } of await broker.close()) {
      console.log(`[services] ${name} ${version} (${origin}), ready after ${String(startedInMs)} ms`);
    }
    await Supervisor.shared().remove(folder);
  };
}
