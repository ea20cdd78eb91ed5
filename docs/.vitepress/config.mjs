// The site: its navigation, and what makes GitHub's Markdown work in VitePress.
import { readFileSync } from 'node:fs';
import { defineConfig } from 'vitepress';
import { base, manuals, pages, REPOSITORY, root, routeOf, translate } from './pages.mjs';

const read = (path) => readFileSync(root + path, 'utf8');
const docs = (...names) => names.map((name) => `docs/${name}.md`);
const below = (folder) => pages.filter((page) => page.startsWith(folder));
const isPublished = (page) => !JSON.parse(read(page.replace('README.md', 'package.json'))).private;

const sections = {
  Start: ['README.md', ...docs('start', 'which-guarantee', 'playground', 'comparison', 'limits')],
  Packages: below('packages/').filter(isPublished),
  ...Object.fromEntries(manuals.map((folder) => [folder.slice('docs/'.length), below(`${folder}/`)])),
  Protocols: [...docs('consensus'), ...below('docs/protocols/'), ...docs('choosing-a-placement')],
  Benchmarks: ['BENCHMARKS.md'],
  'Extend it': [...below('docs/tutorials/'), ...below('docs/guides/')],
  'Run it': [
    ...docs('operations', 'chaos', 'costs', 'errors', 'positions', 'tables', 'upgrading'),
    'SECURITY.md',
  ],
  Examples: below('examples/'),
};
sections.Inside = pages.filter((page) => !Object.values(sections).flat().includes(page));
const sidebar = Object.entries(sections).map(([text, members]) => ({
  text,
  collapsed: text !== 'Start',
  items: members.map((page) => ({
    text: /^# (?:@quorate\/)?(.*)/m.exec(read(page))?.[1] ?? page,
    link: routeOf(page),
  })),
}));
sidebar
  .find(({ text }) => text === 'Protocols')
  .items.push({
    text: 'Two- and three-phase commit',
    link: '/docs/three-phase-commit.html',
    target: '_self',
  });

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
      { text: 'Which guarantee?', link: '/docs/which-guarantee' },
      { text: 'Playground', link: '/docs/playground' },
      { text: 'API', link: '/api/', target: '_self' },
      { text: 'GitHub', link: REPOSITORY },
    ],
    sidebar,
    search: { provider: 'local' },
  },
});
