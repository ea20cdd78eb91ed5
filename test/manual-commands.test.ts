import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';

const root = join(import.meta.dirname, '..');

// `npm run test:installs -- manual-commands` runs the commands.
it('the manual has npx run no program that the package quorate lacks, which npx would fetch from the registry', () => {
  const pages = [
    'README.md',
    ...readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' }).map((name) => `docs/${name}`),
    ...['packages', 'examples'].flatMap((group) =>
      readdirSync(join(root, group)).map((name) => `${group}/${name}/README.md`),
    ),
  ].filter((path) => path.endsWith('.md') && !path.includes('.vitepress') && existsSync(join(root, path)));
  expect(pages.length).toBeGreaterThan(50);
  expect(pages.filter((page) => readFileSync(join(root, page), 'utf8').includes('npx quorate-'))).toEqual([]);
});
