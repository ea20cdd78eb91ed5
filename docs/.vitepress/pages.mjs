// The pages of the site are the Markdown files of the repository, where they are. Their links are written for GitHub and npm,
// and are translated here.
import { existsSync, readdirSync } from 'node:fs';
import { posix } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = fileURLToPath(new URL('../..', import.meta.url));
export const base = process.env.DOCS_BASE ?? '/';
export const REPOSITORY = 'https://github.com/quorate/quorate';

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
  const local = href.replace(new RegExp(`^${REPOSITORY}/(?:blob|tree)/main`), '');
  if (/^(?:[a-z]+:|#)/.test(local)) return href;
  const [path, hash = ''] = local.split(/(?=#)/);
  const file = posix.resolve('/', posix.dirname(page), path).slice(1);
  const target = [file, posix.join(file, 'README.md')].find((one) => pages.includes(one));
  if (target !== undefined) return routeOf(target) + hash;
  return /^docs\/.*\.html$/.test(file) ? `/${file}` : `${REPOSITORY}/blob/main/${file}${hash}`;
}
