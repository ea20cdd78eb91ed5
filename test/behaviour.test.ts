import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { selectTests } from '../scripts/behaviour/selection.ts';
import { installToday } from '../scripts/behaviour/tree.ts';
import { judge, WHOLE_FILE } from '../scripts/behaviour/verdict.ts';

function treeOf(files: Record<string, string>): string {
  const tree = mkdtempSync(join(tmpdir(), 'quorate-tree-'));
  onTestFinished(() => rmSync(tree, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(tree, path)), { recursive: true });
    writeFileSync(join(tree, path), text);
  }
  return tree;
}

const manifest = (entries: Record<string, string>) =>
  JSON.stringify({
    exports: Object.fromEntries(
      Object.entries(entries).map(([path, file]) => [path, { '@quorate/source': file }]),
    ),
  });

const RELEASE = {
  'examples/shop/package.json': '{}',
  'packages/a/package.json': manifest({ '.': './src/index.ts', './pg': './src/pg.ts' }),
  'packages/a/src/index.ts': 'old',
  'packages/a/src/pg.ts': 'old',
  'packages/a/src/core.ts': 'old',
};

describe('the choice among the tests of a release', () => {
  it.each([
    ['an entry point by name', "import { x } from '@quorate/a/pg';"],
    ['an entry point by its path', "import { x } from '../src/index.js';"],
    ['only types of another file', "import type { X } from '../src/core.js';"],
    ['the internals of another package', "import { x } from '@quorate/b/internal/open';"],
  ])('takes a test that imports %s', (_, text) => {
    const { usable } = selectTests(treeOf({ ...RELEASE, 'packages/a/test/one.test.ts': text }));
    expect(usable).toEqual(['packages/a/test/one.test.ts']);
  });

  it.each([
    ["import { x } from '../src/core.js';", 'packages/a/src/core.ts'],
    ["import { x } from '@quorate/a/internal';", '@quorate/a/internal'],
    ["import { x } from './helper.js';", 'packages/a/src/core.ts'],
    ["start(new URL('helper.ts', import.meta.url));", 'packages/a/src/core.ts'],
  ])('leaves out %s', (text, used) => {
    const { usable, leftOut } = selectTests(
      treeOf({
        ...RELEASE,
        'packages/a/test/one.test.ts': text,
        'packages/a/test/helper.ts': "export { x } from '../src/core.js';",
      }),
    );
    expect(usable).toEqual([]);
    expect([...leftOut.values()]).toEqual([`uses ${used}`]);
  });
});

it("runs the release's tests on today's sources alone, also where an entry point has moved", () => {
  const tree = treeOf({ ...RELEASE, 'packages/a/test/one.test.ts': 'old' });
  const today = treeOf({
    'node_modules/pg/index.js': 'driver',
    'packages/a/package.json': manifest({ '.': './src/index.ts', './pg': './src/drivers/pg.ts' }),
    'packages/a/src/index.ts': 'new',
    'packages/a/test/one.test.ts': 'new',
  });
  installToday(today, tree);
  const read = (path: string) => readFileSync(join(tree, path), 'utf8');
  expect(read('node_modules/@quorate/a/src/index.ts')).toBe('new');
  expect(read('node_modules/pg/index.js')).toBe('driver');
  expect(read('packages/a/src/pg.ts')).toBe("export * from '@quorate/a/pg';\n");
  expect(read('packages/a/test/one.test.ts')).toBe('old');
  expect(() => read('packages/a/src/core.ts')).toThrow('ENOENT');
});

describe('the verdict', () => {
  const excuses = [{ reason: 'a wrong result', tests: { a: ['one', 'two'] } }];

  it('excuses only the named test of the named file', () => {
    const outcomes = [
      { file: 'a', test: 'one', passed: false },
      { file: 'a', test: 'two', passed: true },
      { file: 'a', test: 'one more', passed: false },
      { file: 'b', test: 'one', passed: false },
    ];
    expect(judge(['a', 'b'], outcomes, excuses)).toEqual({
      passed: 1,
      excused: [outcomes[0]],
      needlesslyExcused: [outcomes[1]],
      failed: [outcomes[2], outcomes[3]],
    });
  });

  it('fails a file that ran no test', () => {
    expect(judge(['a'], [], excuses).failed).toEqual([{ file: 'a', test: WHOLE_FILE, passed: false }]);
  });
});
