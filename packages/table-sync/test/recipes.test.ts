import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';

/** Pages are formatted for shorter lines. */
const unformatted = (path: string) =>
  readFileSync(new URL(path, import.meta.url), 'utf8').replace(/\/\/ eslint.*|[\s,]/g, '');

it.each([
  ['watermarks', 'follow-table'],
  ['large-values', 'index-target'],
])('%s.md prints the code that the tests run', (page, file) => {
  expect(unformatted(`../../../docs/table-sync/${page}.md`)).toContain(
    unformatted(`integration/recipes/${file}.ts`),
  );
});
