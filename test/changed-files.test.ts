import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { testSelector } from '../scripts/changed-files.mjs';

const FILES = {
  'packages/store/package.json': JSON.stringify({
    name: '@quorate/store',
    exports: { '.': { '@quorate/source': './src/index.ts' }, './sql': { '@quorate/source': './src/sql.ts' } },
  }),
  'packages/store/README.md': `import { open } from '@quorate/store';`,
  'packages/store/src/index.ts': `export * from './open.js';`,
  'packages/store/src/open.ts': `
    // As in: import { sql } from '@quorate/store/sql'.
    import type { Row } from './row.js';
    throw new Error("import it from '@quorate/store/sql'");`,
  'packages/store/src/row.ts': '',
  'packages/store/test/types.test.ts': `import type { Row } from '../src/row.js'; import '../../../test/type-errors.js';`,
  'test/type-errors.ts': '',
  'packages/store/src/sql.ts': `import { sql } from './sql.gen.js';`,
  'packages/store/src/sql.gen.ts': 'export const sql = {};',
  'packages/store/src/sql/read.sql': 'select 1',
  'packages/store/test/open.test.ts': `import { open } from '../src/open.js';`,
  'packages/store/test/golden.test.ts': 'readFileSync(new URL(`golden/${name}`, import.meta.url))',
  'packages/store/test/golden/v1.json': '{}',
  'examples/shop/package.json': '{ "name": "shop" }',
  'examples/shop/src/services/order.ts': `import { sql } from '@quorate/store/sql';`,
  'examples/shop/src/start.ts': `fork(join(import.meta.dirname, 'services', \`\${name}.ts\`))`,
  'examples/shop/test/shop.test.ts': `spawn('node', ['src/start.ts'])`,
  'test/snippets.test.ts': 'readFileSync(join(root, `packages/${name}/README.md`))',
};
const root = mkdtempSync(join(tmpdir(), 'quorate-changed-'));

beforeAll(() => {
  for (const [file, text] of Object.entries(FILES)) {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), text);
  }
  execFileSync('git', ['init', '-q'], { cwd: root });
});
afterAll(() => {
  rmSync(root, { recursive: true });
});

it.each([
  ['a module', 'packages/store/src/open.ts', ['packages/store/test/open.test.ts', 'test/snippets.test.ts']],
  [
    'SQL, in a process that a test starts',
    'packages/store/src/sql/read.sql',
    ['examples/shop/test/shop.test.ts'],
  ],
  ['a type', 'packages/store/src/row.ts', ['packages/store/test/types.test.ts']],
  ['data', 'packages/store/test/golden/v1.json', ['packages/store/test/golden.test.ts']],
  ['a test', 'packages/store/test/open.test.ts', ['packages/store/test/open.test.ts']],
])('a change of %s is tested, and nothing else', (_, file, tests) => {
  expect(testSelector(root)([file]).sort()).toEqual(tests);
});
