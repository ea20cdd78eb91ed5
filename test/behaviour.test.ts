import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { differencesOf } from '../scripts/behaviour/differences.ts';
import { selectTests } from '../scripts/behaviour/selection.ts';
import { installToday } from '../scripts/behaviour/tree.ts';
import { hasGround, judge, WHOLE_FILE } from '../scripts/behaviour/verdict.ts';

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

describe("the tests that differ from today's", () => {
  const [one, snippets] = ['packages/a/test/one.test.ts', 'test/integration/snippets.test.ts'];
  const page = (code: string) => ['Text.', '```ts', code, '```', ''].join('\n');
  const released: Record<string, string> = {
    ...RELEASE,
    'packages/a/package.json': JSON.stringify({ name: '@quorate/a', exports: {} }),
    [one]: "import '../src/index.js'; import './helper.js';",
    'packages/a/test/two.test.ts': "import '../src/index.js';",
    'packages/a/test/helper.ts': "import './oracle.js'; read(`golden/${name}`);",
    'packages/a/test/oracle.ts': 'old',
    'packages/a/test/golden/first.json': '1',
    [snippets]: 'readAllPages(); write(`${name}.ts`);',
    'docs/first.md': page('first();'),
    'docs/second.md': page('second();'),
  };
  const among = [one, 'packages/a/test/two.test.ts', snippets];
  const after = (changes: Record<string, string>) =>
    differencesOf(treeOf(released), treeOf({ ...released, ...changes }), among);

  it.each([one, 'packages/a/test/oracle.ts', 'packages/a/test/golden/first.json'])(
    'are those that use %s, if that has changed or is gone',
    (file) => {
      const without = Object.fromEntries(Object.entries(released).filter(([name]) => name !== file));
      expect([...after({ [file]: 'changed' }).tests]).toEqual([[one, file]]);
      expect([...differencesOf(treeOf(released), treeOf(without), among).tests]).toEqual([[one, file]]);
    },
  );

  it.each([
    ['slow', []],
    ['night', [one]],
  ])('after a move to the tier %s are %j', (tier, expected) => {
    expect([...after({ [one]: `// @tier ${tier}\n${released[one]}` }).tests.keys()]).toEqual(expected);
  });

  it('are none after changes of the product and of prose', () => {
    const changes = { 'packages/a/src/index.ts': 'changed', 'docs/first.md': `More. ${page('first();')}` };
    expect([...after(changes).tests]).toEqual([]);
  });

  it.each([
    ['send(\n  { to: `a b` },\n); // now', []],
    ['send({ to: `a  b` });', [snippets]],
    ['await send({ to: `a b` });', [snippets]],
  ])('ignore the layout of a snippet, and nothing else: %j', (code, expected) => {
    const withCode = (text: string) => treeOf({ ...released, 'docs/first.md': page(text) });
    const { tests } = differencesOf(withCode('send({ to: `a b` });'), withCode(code), among);
    expect([...tests.keys()]).toEqual(expected);
  });

  it('run the snippets of changed pages, and all snippets if their test has changed', () => {
    expect(after({ 'docs/first.md': page('other();') })).toEqual({
      tests: new Map([[snippets, 'docs/first.md']]),
      repeatedPages: ['docs/second.md'],
    });
    expect(after({ [snippets]: 'changed' }).repeatedPages).toEqual([]);
  });
});

it.each([
  ['A wrong result: it charged twice.', true],
  ['A contradiction between releases: the safer one stays.', true],
  ['An internal detail: ', false],
  ['The manual says so.', false],
])('an excuse needs a ground: %s', (reason, expected) => {
  expect(hasGround({ reason, tests: {} })).toBe(expected);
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

it("gives the release's tests today's emulator of SQS", () => {
  const emulator = 'packages/testing/src/moto-server.py';
  const files = { ...RELEASE, 'packages/testing/package.json': '{ "private": true }' };
  const tree = treeOf({ ...files, [emulator]: 'old' });
  installToday(treeOf({ ...files, 'node_modules/pg/index.js': 'driver', [emulator]: 'new' }), tree);
  expect(readFileSync(join(tree, emulator), 'utf8')).toBe('new');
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
