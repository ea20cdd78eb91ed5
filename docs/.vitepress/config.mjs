// The site: its navigation, and what makes GitHub's Markdown work in VitePress.
import { readFileSync } from 'node:fs';
import { defineConfig } from 'vitepress';
import { base, pages, REPOSITORY, root, routeOf, translate } from './pages.mjs';

const read = (path) => readFileSync(root + path, 'utf8');
const docs = (...names) => names.map((name) => `docs/${name}.md`);
const below = (folder) => pages.filter((page) => page.startsWith(folder));

const titleOf = (page) => /^# (?:@quorate\/)?(.*)/m.exec(read(page))?.[1] ?? page;
const listed = new Set();

/** Entries of the sidebar for those of the pages that have none yet. */
function entries(...members) {
  const fresh = [...new Set(members)].filter((page) => !listed.has(page));
  for (const page of fresh) listed.add(page);
  return fresh.map((page) => ({ text: titleOf(page), link: routeOf(page) }));
}

const group = (text, ...members) => ({ text, collapsed: true, items: entries(...members) });
/** A package's README, and then the pages of its manual in the order of the README's list. */
function pagesOf(name) {
  const readme = `packages/${name}/README.md`;
  const text = read(readme);
  return [readme, ...below(`docs/${name}/`).sort((a, b) => text.lastIndexOf(a) - text.lastIndexOf(b))];
}

const task = (text, ...names) => group(text, ...names.flatMap(pagesOf));

const sidebar = [
  {
    text: 'Start',
    items: entries(
      'README.md',
      ...docs('start', 'tutorial', 'production', 'which-guarantee', 'quorate/coming-from'),
    ),
  },
  {
    text: 'Guides by task',
    items: [
      task('Set up a service', 'quorate', 'nestjs'),
      task('Send events and run jobs', 'outbox', 'brokers', 'outbox-and-event-sync'),
      task('Run sagas', 'tcc-saga'),
      task('Handle requests and webhooks', 'http'),
      task('Take locks', 'distributed-lock'),
      task('Work with SQL', 'sql'),
      task('Work with MongoDB', 'mongodb'),
      task('Commit in several databases', 'atomic-commit'),
      task('Replicate data', 'table-sync', 'replication-adapters'),
      group('Choose a protocol or placement', ...docs('guides/consensus', 'guides/choosing-a-placement')),
      task('Run a consensus cluster', 'replicated-log', 'raft-core', 'paxos-core', 'zab-core', 'durable-log'),
      task('Share configuration', 'config-and-naming'),
      task('Connect processes', 'transport'),
      task('Place keys and order events', 'hash-ring', 'logical-clocks'),
      task('Test with faults', 'simulator', 'runtime'),
      task('Watch and debug', 'inspector', 'opentelemetry', 'flight-recorder'),
      ...entries(...docs('guides/operations')),
      group('Examples', ...docs('guides/examples'), ...below('examples/')),
      ...entries(...below('docs/guides/')),
    ],
  },
  {
    text: 'Reference',
    collapsed: true,
    items: entries(...below('docs/reference/'), ...docs('upgrading'), 'BENCHMARKS.md', 'SECURITY.md'),
  },
  {
    text: 'Internals',
    collapsed: true,
    items: [
      ...entries(...docs('architecture'), ...below('docs/internals/')),
      {
        text: 'Two- and three-phase commit',
        link: '/docs/internals/three-phase-commit.html',
        target: '_self',
      },
      group('Write an adapter', ...below('docs/extending/')),
      // Every other page, so that none is missing from the navigation.
      group('Contribute', ...pages),
    ],
  },
];

function fromGitHub(markdown) {
  markdown.core.ruler.push('links', ({ tokens, env }) => {
    for (const token of tokens.flatMap(({ children }) => children ?? [])) {
      // Vue must not read {{ }} in code.
      if (token.type === 'code_inline') token.attrSet('v-pre', '');
      if (token.type !== 'link_open' || env.relativePath === undefined) continue;
      const href = token.attrGet('href');
      token.attrSet('href', translate(href, env.relativePath));
      // The router does not know pages of plain HTML, and VitePress leaves a link with a target as it is.
      if (!href.endsWith('.html') || !token.attrGet('href').startsWith('/')) continue;
      token.attrSet('href', base + token.attrGet('href').slice(1));
      token.attrSet('target', '_self');
    }
  });
  const { fence } = markdown.renderer.rules;
  markdown.renderer.rules.fence = (tokens, at, ...rest) =>
    tokens[at].info === 'mermaid'
      ? `<Diagram source="${encodeURIComponent(tokens[at].content)}" />`
      : fence(tokens, at, ...rest);
  // GitHub shows nothing for this comment.
  markdown.core.ruler.before('block', 'playground', (state) => {
    state.src = state.src.replace(/^<!-- playground -->$/m, '<ClientOnly><Playground /></ClientOnly>');
  });
}

export default defineConfig({
  title: 'Quorate',
  description: JSON.parse(read('package.json')).description,
  base,
  head: [
    [
      'link',
      { rel: 'icon', href: `data:image/svg+xml,${encodeURIComponent(read('docs/.vitepress/icon.svg'))}` },
    ],
  ],
  srcDir: '..',
  srcExclude: ['{packages,examples}/*/*/**', '**/CHANGELOG.md'],
  rewrites: (page) => page.replace(/README\.md$/, 'index.md'),
  // scripts/docs/links.mjs checks them, with their anchors.
  ignoreDeadLinks: true,
  markdown: {
    config: fromGitHub,
    attrs: { disable: true },
    anchor: {
      slugify: (title) =>
        title
          .toLowerCase()
          .replace(/[^\p{L}\p{N} _-]/gu, '')
          .replaceAll(' ', '-'),
    },
  },
  vite: {
    resolve: { conditions: ['@quorate/source'] },
    ssr: { noExternal: [/^@quorate\//] },
    esbuild: { target: 'es2022' },
    build: { target: 'es2022', chunkSizeWarningLimit: 1_500 },
  },
  themeConfig: {
    nav: [
      { text: 'Start', link: '/docs/start' },
      { text: 'Tutorial', link: '/docs/tutorial' },
      { text: 'Which guarantee?', link: '/docs/which-guarantee' },
      { text: 'Playground', link: '/docs/internals/playground' },
      { text: 'API', link: '/api/', target: '_self' },
      { text: 'GitHub', link: REPOSITORY },
    ],
    sidebar,
    search: { provider: 'local' },
  },
});
