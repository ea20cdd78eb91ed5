// The list of which page is in which book. The sidebar follows it, and `npm run generate:docs` prints the words of each book.
import { readFileSync } from 'node:fs';
import { pages, root } from './pages.mjs';

const read = (path) => readFileSync(root + path, 'utf8');
const docs = (...names) => names.map((name) => `docs/${name}.md`);
const below = (folder) => pages.filter((page) => page.startsWith(folder));

/** A package's README, and then the pages of its manual in the order of the README's list. */
function manualOf(name) {
  const readme = `packages/${name}/README.md`;
  const text = read(readme);
  return [readme, ...below(`docs/${name}/`).sort((a, b) => text.lastIndexOf(a) - text.lastIndexOf(b))];
}

/** Pages of the second book whose packages are in the first. They need a transport or a consensus cluster. */
const ON_CLUSTERS = docs(
  'distributed-lock/consensus',
  'atomic-commit/participants',
  'atomic-commit/ordered-log',
  'atomic-commit/three-phase',
);
/** Pages of `@quorate/sql` that are about replication, and so belong to the second book too. */
const ON_CHANGES = docs('sql/change-streams', 'sql/checkpoints');
/** Pages that apply to every kind of work. */
const HOW_TO = docs('quorate/retries', 'quorate/duplicates', 'quorate/testing', 'quorate/logging');
const TASKS = docs('tcc-saga/tasks', 'tcc-saga/task-ids', 'tcc-saga/task-queues');
/** Pages that are listed by name below, and so are left out of their package's manual. */
const PLACED = [
  ...ON_CLUSTERS,
  ...ON_CHANGES,
  ...HOW_TO,
  ...TASKS,
  ...docs('quorate/coming-from', 'quorate/glossary', 'quorate/troubleshooting', 'quorate/uninstall'),
];
const manuals = (...names) => names.flatMap(manualOf).filter((page) => !PLACED.includes(page));

/** The pages that continue CONTRIBUTING.md. */
const CONTRIBUTING = docs('internals/testing', 'internals/adding', 'internals/releasing');

/** The pages of each book, by chapter. The entries after the two books hold all other pages. */
export const books = {
  'Book 1: Services': {
    Start: [
      'README.md',
      ...docs('start', 'tutorial', 'production', 'which-guarantee', 'quorate/coming-from', 'guides/examples'),
      ...docs('quorate/glossary'),
    ],
    'Set up a service': manuals('quorate', 'nestjs'),
    'Retry, test and log': HOW_TO,
    'Send events and run jobs': manuals('outbox'),
    'Reach other services': manuals('brokers', 'outbox-and-event-sync'),
    'Run tasks and sagas': [...TASKS, ...manuals('tcc-saga')],
    'Handle requests and webhooks': manuals('http'),
    'Take locks': manuals('distributed-lock'),
    'Work with SQL': manuals('sql'),
    'Work with MongoDB': manuals('mongodb'),
    'Commit in several databases': manuals('atomic-commit'),
    'Watch and operate': [
      ...docs('guides/operations', 'guides/procedures', 'quorate/troubleshooting', 'guides/queues'),
      ...manuals('inspector', 'opentelemetry'),
    ],
    'Limits and upgrades': [
      ...docs('reference/limits', 'reference/comparison', 'upgrading', 'quorate/uninstall'),
      'SECURITY.md',
    ],
  },
  'Book 2: Clusters': {
    Start: docs('guides/clusters'),
    'Replicate data': manuals('replication-adapters'),
    'Copy tables and follow changes': [...manuals('table-sync'), ...ON_CHANGES],
    'Run a consensus cluster': [
      ...docs('guides/consensus'),
      ...manuals('replicated-log', 'raft-core', 'paxos-core', 'zab-core', 'durable-log'),
    ],
    'Lock and commit in a cluster': ON_CLUSTERS,
    'Share configuration': manuals('config-and-naming'),
    'Connect processes': manuals('transport'),
    'Place keys and order events': [
      ...docs('guides/choosing-a-placement'),
      ...manuals('hash-ring', 'logical-clocks'),
    ],
    'Operate and upgrade': docs('guides/cluster-operations', 'guides/cluster-upgrades'),
    'Test and debug': manuals('simulator', 'runtime', 'flight-recorder'),
  },
  'Write an adapter': { 'Write an adapter': below('docs/extending/') },
  Examples: { Examples: below('examples/') },
  'Error codes': { 'Error codes': docs('reference/errors') },
  'Release notes': { 'Release notes': docs('reference/release-notes', 'reference/early-releases') },
  'For contributors': {
    Internals: [
      ...docs('architecture'),
      ...below('docs/internals/').filter((page) => !CONTRIBUTING.includes(page)),
    ],
    'Stored data': docs('reference/tables', 'reference/formats', 'reference/positions'),
    Contribute: ['CONTRIBUTING.md', ...CONTRIBUTING, ...manuals('testing', 'consensus-simulation')],
    Benchmarks: ['BENCHMARKS.md', ...below('benchmarks/')],
  },
};

const pagesOf = (book) => Object.values(book).flat();

/** The name of a page in the sidebar. */
export const titleOf = (page) => /^# (?:@quorate\/)?(.*)/m.exec(read(page))?.[1] ?? page;

/** The search leaves out the pages for contributors, whose words would hide the answers that users look for. */
export const isSearched = (page) =>
  pages.includes(page) && !pagesOf(books['For contributors']).includes(page);

/** Names each page that is not in exactly one book, or shares its title with another. */
export function bookProblems() {
  const listed = Object.values(books).flatMap(pagesOf);
  const titles = pages.map(titleOf);
  return [
    ...pages
      .filter((page) => listed.filter((one) => one === page).length !== 1)
      .map((page) => `${page}: list it exactly once in docs/.vitepress/books.mjs`),
    ...pages
      .filter((_, at) => titles.indexOf(titles[at]) !== at)
      .map((page) => `${page}: another page has the title "${titleOf(page)}" too`),
  ];
}

/** The size of each book. Words are counted as `wc -w` does, so code and the bars of tables count too. */
export function bookSizes() {
  return Object.entries(books).map(([title, book]) => {
    const words = pagesOf(book).flatMap((page) => read(page).match(/\S+/g)).length;
    return `${title}: ${words} words`;
  });
}
