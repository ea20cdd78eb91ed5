// A module for `saga check --definitions`, which runs in the drill's process.
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished, vi } from 'vitest';

let count = 0;

/** The path of a new module that exports these definitions. */
export async function moduleWith(...definitions: object[]): Promise<string> {
  const name = `drilledDefinitions${count++}`;
  vi.stubGlobal(name, definitions);
  const folder = await mkdtemp(join(tmpdir(), 'definitions-'));
  onTestFinished(async () => {
    vi.unstubAllGlobals();
    await rm(folder, { recursive: true });
  });
  const file = join(folder, 'definitions.mjs');
  await writeFile(file, `export const definitions = globalThis.${name};`);
  return file;
}
