// The pages of the site are the Markdown files of the repository, where they are. Their links are relative paths,
// and are translated here.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = fileURLToPath(new URL('../..', import.meta.url));
export const base = process.env.DOCS_BASE ?? '/';
/** Where the site finds source files. The root manifest has the address, and `npm run release:version` gives it to the packages. */
export const REPOSITORY = JSON.parse(readFileSync(`${root}package.json`, 'utf8')).repository;

const filesIn = (folder) => readdirSync(root + folder).map((name) => posix.join(folder, name));

/** The folders with the manuals of packages. */
const manuals = readdirSync(`${root}packages`)
  .map((name) => `docs/${name}`)
  .filter((folder) => existsSync(root + folder));

/** Paths from the root. */
export const pages = [
  ...['', 'docs', 'docs/guides', 'docs/reference', 'docs/internals', 'docs/extending', ...manuals].flatMap(
    filesIn,
  ),
  ...[...filesIn('packages'), ...filesIn('examples')].map((folder) => `${folder}/README.md`),
].filter((path) => path.endsWith('.md') && existsSync(root + path));

/** The address of a page within the site. */
export const routeOf = (page) => `/${page.replace(/README\.md$/, '').replace(/\.md$/, '.html')}`;

/** Leads a link of a page to the site if its target is there, otherwise to the repository. */
export function translate(href, page) {
  if (/^(?:[a-z]+:|#)/.test(href)) return href;
  const [path, hash = ''] = href.split(/(?=#)/);
  const file = posix.resolve('/', posix.dirname(page), path).slice(1);
  const target = [file, posix.join(file, 'README.md')].find((one) => pages.includes(one));
  if (target !== undefined) return routeOf(target) + hash;
  return /^docs\/.*\.html$/.test(file) ? `/${file}` : `${REPOSITORY}/blob/main/${file}${hash}`;
}
