// The pages in the tarballs: each package has its README, and `quorate` also has the users' manual in `docs`.
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, posix } from 'node:path';
import { books } from '../../docs/.vitepress/books.mjs';
import { REPOSITORY } from '../../docs/.vitepress/pages.mjs';
import { published, root } from '../packed.mjs';
import { relinked } from './relink.mjs';

const USERS_PAGES = [
  ...['Book 1: Services', 'Book 2: Clusters', 'Error codes', 'Release notes'].flatMap((book) =>
    Object.values(books[book]).flat(),
  ),
  ...books['For contributors']['Write an adapter'],
  'docs/reference/tables.md',
];

/** The place of each shipped page within the package `quorate`, by its path in the repository. */
const PLACES = new Map(
  USERS_PAGES.map((page) => [page, `docs/${page.replace(/^docs\//, '').replace('/README.md', '.md')}`]),
);

/** The link to a page, for a reader from whom the path `quorate` leads to that package. Undefined if the page is not shipped. */
export function manualLink(quorate, page) {
  return PLACES.has(page) ? posix.join(quorate, PLACES.get(page)) : undefined;
}

/** Writes the pages of a package into its folder. `quorate` is the path from there to that package, if both are in one tarball. */
export function writePages(name, folder, quorate = name === 'quorate' ? '.' : undefined) {
  if (name === 'quorate') writeManual(folder);
  // A registry resolves the relative links of a README against the repository, where the pages are in other places.
  const hasManual = quorate !== undefined && !REPOSITORY;
  const text = relinked(`packages/${name}/README.md`, (page) =>
    hasManual ? manualLink(quorate, page) : undefined,
  );
  const lead = hasManual
    ? `[The whole manual](${manualLink(quorate, 'README.md')}) is installed with this package.`
    : 'The whole manual is in the folder `docs`, both of the repository and of the package `quorate`.';
  writeFileSync(join(folder, 'README.md'), `${withoutPadding(text)}\n${lead}\n`);
}

/** Writes the pages into the packages of the workspace, and restores those when the process ends. */
export function writePagesUntilExit() {
  const folderOf = (name) => join(root, 'packages', name);
  const readmes = published()
    .map((name) => join(folderOf(name), 'README.md'))
    .map((file) => [file, readFileSync(file)]);
  process.once('exit', () => {
    for (const [file, text] of readmes) writeFileSync(file, text);
    rmSync(join(folderOf('quorate'), 'docs'), { recursive: true, force: true });
  });
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.once(signal, () => process.exit(1));
  // `quorate` comes first, because its manual is made from the original READMEs.
  for (const name of new Set(['quorate', ...published()])) writePages(name, folderOf(name));
}

function writeManual(folder) {
  for (const [page, place] of PLACES) {
    const hrefOf = (target) =>
      PLACES.has(target) ? posix.relative(posix.dirname(place), PLACES.get(target)) : undefined;
    mkdirSync(dirname(join(folder, place)), { recursive: true });
    writeFileSync(join(folder, place), withoutPadding(relinked(page, hrefOf)));
  }
}

/** Removes the padding from tables that are too wide to look aligned in an editor. It is a fifth of the manual's size. */
function withoutPadding(text) {
  return text.replaceAll(/^\|.{140,}\n(?:\|.*\n)+/gm, (table) =>
    table.replaceAll(/ +\|/g, ' |').replaceAll(/-{4,}/g, '---'),
  );
}
