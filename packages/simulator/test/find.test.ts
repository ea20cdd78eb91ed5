import { mkdir, mkdtempDisposable, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { findScenarios } from '../src/cli/find.js';

it('finds scenarios at any depth, except in dependencies, builds and hidden folders', async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'quorate-[find]-'));
  const wanted = ['deep/er/one', 'distant/two', 'top'];
  const skipped = ['node_modules/x/a', 'deep/node_modules/b', 'dist/c', 'deep/coverage/d', '.cache/e'];
  for (const name of [...wanted, ...skipped]) {
    const file = join(folder.path, `${name}.scenario.mjs`);
    await mkdir(dirname(file), { recursive: true });
    await writeFile(file, `export const scenarios = [{ name: '${name}', run() {} }];`);
  }
  const namesIn = async (path: string) => (await findScenarios([path])).map(({ name }) => name);
  expect(await namesIn(folder.path)).toEqual(wanted);
  expect(await namesIn(join(folder.path, 'dist'))).toEqual(['dist/c']);
});
