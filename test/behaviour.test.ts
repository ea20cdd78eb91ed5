import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { installToday, linkModules } from '../scripts/behaviour/tree.ts';
import { judge, WHOLE_FILE } from '../scripts/behaviour/verdict.ts';
import { LAST_VERSION } from '../scripts/releases.ts';
import { readExceptions } from '../scripts/surface/exceptions.ts';

function treeOf(files: Record<string, string>): string {
  const tree = mkdtempSync(join(tmpdir(), 'quorate-tree-'));
  onTestFinished(() => rmSync(tree, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(tree, path)), { recursive: true });
    writeFileSync(join(tree, path), text);
  }
  return tree;
}

it("runs the release's tests on today's sources and libraries alone", () => {
  const tree = treeOf({
    'packages/a/src/index.ts': 'old',
    'packages/a/src/core.ts': 'old',
    'packages/a/test/one.test.ts': 'old',
    'packages/gone/src/index.ts': 'old',
    'scripts/releases.ts': 'old',
  });
  const today = treeOf({
    'node_modules/pg/index.js': 'driver',
    'packages/a/src/index.ts': 'new',
    'packages/a/test/one.test.ts': 'new',
    'scripts/releases.ts': 'new',
  });
  installToday(today, tree);
  linkModules(today, tree);
  const read = (path: string) => readFileSync(join(tree, path), 'utf8');
  expect(read('node_modules/@quorate/a/src/index.ts')).toBe('new');
  expect(read('node_modules/pg/index.js')).toBe('driver');
  expect(read('scripts/releases.ts')).toBe('new');
  expect(read('packages/a/test/one.test.ts')).toBe('old');
  expect(() => read('packages/a/src/core.ts')).toThrow('ENOENT');
  expect(() => read('packages/gone/src/index.ts')).toThrow('ENOENT');
});

describe('an excuse', () => {
  const head = '| Change | Who notices | What you gain | What to do |\n| --- | --- | --- | --- |';
  const guide = `# Upgrading

## From ${LAST_VERSION.replace(/\.\d+$/, '')} to 99.0

### Options

${head}
| \`a\` is refused   | Users of \`x \\| y\` | Safety | Write \`b\`. |
| It has no step | All | Safety | |

| Removed | Use instead | Since | Note |
| --- | --- | --- | --- |
| Another table | b | c | d |

## From 0.1 to 0.2

${head}
| An old change | All | Safety | Wait. |
`;

  it.each([
    ['`a` is refused', true],
    ['`a` is', false],
    ['Safety', false],
    ['Change', false],
    ['It has no step', false],
    ['Another table', false],
    ['An old change', false],
    [undefined, false],
  ])('may name the row %s: %s', (row, isRow) => {
    const root = treeOf({
      'docs/upgrading.md': guide,
      'api/exceptions.json': JSON.stringify({ sealed: [], excuses: [{ row }] }),
    });
    expect(readExceptions(root).problems).toEqual(isRow ? [] : [expect.stringContaining(`"${row}"`)]);
  });
});

describe('the verdict', () => {
  const excuses = [{ row: 'A name is gone' }, { row: 'An option is refused', tests: { a: ['one', 'two'] } }];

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
