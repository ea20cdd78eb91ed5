// @tier slow
// Holds `npm test -- --changed` against the imports that a bundler finds in this repository.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { build } from 'esbuild';
import { expect, it } from 'vitest';
import { testSelector } from '../../scripts/changed-files.mjs';

const root = join(import.meta.dirname, '../..');
const tests = execFileSync('git', ['ls-files', '*.test.ts'], { cwd: root, encoding: 'utf8' })
  .trim()
  .split('\n');
const select = testSelector(root);

it('selects every test that imports a file, directly or not', async () => {
  const { metafile } = await build({
    stdin: { contents: tests.map((test) => `import('./${test}');`).join('\n'), resolveDir: root },
    absWorkingDir: root,
    conditions: ['@quorate/source'],
    platform: 'node',
    format: 'esm',
    bundle: true,
    write: false,
    metafile: true,
    logLevel: 'silent',
    plugins: [
      {
        name: 'only our code',
        setup: (bundler) => bundler.onResolve({ filter: /^(@[^q]|[^.#@q])/ }, () => ({ external: true })),
      },
    ],
  });
  const files = Object.keys(metafile.inputs).filter((file) => !file.includes('node_modules/'));
  expect(files.length).toBeGreaterThan(2 * tests.length);
  const selected = new Map(files.map((file) => [file, new Set(select([file]))]));
  const missed = new Map<string, string>();
  for (const test of tests) {
    const imported = new Set([test]);
    for (const file of imported) {
      if (selected.get(file)?.has(test) === false) missed.set(file, test);
      for (const { path } of metafile.inputs[file]?.imports ?? []) imported.add(path);
    }
  }
  expect(Object.fromEntries(missed)).toEqual({});
});

it('selects no test of a lower floor for a change of sagas', () => {
  const selected = select(['packages/tcc-saga/src/core/tcc.ts']);
  expect(selected.filter((test) => /^packages\/(runtime|hash-ring|raft-core)\//.test(test))).toEqual([]);
});
