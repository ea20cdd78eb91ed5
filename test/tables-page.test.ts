import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';

const namesIn = (path: string, pattern: RegExp) =>
  [...readFileSync(new URL(`../${path}`, import.meta.url), 'utf8').matchAll(pattern)].map(([, name]) => name);

it('docs/reference/tables.md lists exactly the tables that the migrations create', () => {
  const created = ['postgres', 'mysql', 'sqlite'].flatMap((dialect) =>
    namesIn(`schema/${dialect}.sql`, /^create (?:unlogged )?table [`"]?(\w+)/gim),
  );
  expect(namesIn('docs/reference/tables.md', /^\| `(\w+)`/gm).sort()).toEqual([...new Set(created)].sort());
});
