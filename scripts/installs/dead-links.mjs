// Follows the links of installed or copied pages. It shares no code with the script that writes them.
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';

/** Throws unless each relative link of these pages, by default of all, leads to a file within the folder. */
export function checkLinks(folder, pages = pagesIn(folder)) {
  assert.ok(
    pages.some((page) => page.endsWith('README.md')),
    `${folder} has no README`,
  );
  const dead = pages.flatMap((page) => {
    const prose = readFileSync(join(folder, page), 'utf8').replaceAll(/^ *```[^]*?^ *```|`[^`\n]*`/gm, '');
    return [...prose.matchAll(/\]\((?!\w+:)([^)#]+)/g)]
      .map(([, link]) => relative(folder, join(folder, dirname(page), link)))
      .filter((target) => target.startsWith('..') || !existsSync(join(folder, target)))
      .map((target) => `${page} links to ${target}`);
  });
  assert.deepEqual(dead, []);
}

/** Throws if two of these pages have the same title. A changelog has the title of its README, and does not count. */
export function checkEachOnce(folder, pages = pagesIn(folder)) {
  const titles = pages
    .filter((page) => !page.endsWith('CHANGELOG.md'))
    .flatMap((page) => readFileSync(join(folder, page), 'utf8').match(/^# .*/) ?? []);
  assert.deepEqual(
    titles.filter((title, at) => titles.indexOf(title) !== at),
    [],
  );
}

/** The paths of all pages below a folder. */
export function pagesIn(folder) {
  return readdirSync(folder, { recursive: true }).filter((file) => file.endsWith('.md'));
}
