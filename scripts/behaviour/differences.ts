// Finds the tests of a release that today's tests do not repeat. To run the others twice would prove nothing.
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';
import { testSelector } from '../changed-files.mjs';
import { publishedPackages } from '../surface/packages.ts';
import { PRODUCT } from './tree.ts';

/** Manifests, the repository's scripts and the code that starts servers or bundles programs hold no expectation, and nearly every test depends on them. */
const TOOLING =
  /(?:^|\/)(?:package|package-lock|tsconfig)\.json$|^scripts\/(?!snippets\.)|^test\/bundle\.ts$|^packages\/testing\/(?!src\/health-check\.ts)/;
const CODE_BLOCK = /^ *```.*\n[^]*?^ *```/gm;
/** This test runs the snippets of every page that has some. */
const SNIPPETS = 'test/integration/snippets.test.ts';

/** The tests of a release, compared with today's. */
export interface Differences {
  /** The tests that differ, each with a file of its own or a support file that has changed or is gone. */
  readonly tests: ReadonlyMap<string, string>;
  /** Unchanged pages that those tests read only for their snippets, which today's tests run too. */
  readonly repeatedPages: readonly string[];
}

/** Compares the tests `among` of `tree`, which must still have the release's own sources, with the working tree at `root`. */
export function differencesOf(tree: string, root: string, among: readonly string[]): Differences {
  const files = readdirSync(tree, { recursive: true, encoding: 'utf8' }).filter((file) =>
    statSync(join(tree, file)).isFile(),
  );
  const product = publishedPackages(tree).flatMap(({ name }) =>
    PRODUCT.map((part) => `packages/${name}/${part}/`),
  );
  const changed = files
    .filter((file) => !TOOLING.test(file) && !product.some((folder) => file.startsWith(folder)))
    .filter((file) => differs(join(tree, file), join(root, file)));
  const select = testSelector(tree, {
    files: files.filter((file) => !TOOLING.test(file) || file.endsWith('package.json')),
    isNarrow: true,
  });
  // The test of snippets lists folders, so it does not name its pages.
  const testsUsing = (used: readonly string[]): string[] =>
    [...select(used), ...(used.some(isPage) ? [SNIPPETS] : [])].filter((test) => among.includes(test));
  const tests = new Map(changed.flatMap((file) => testsUsing([file]).map((test) => [test, file] as const)));
  const isRunnerSame = !testsUsing(changed.filter((file) => !isPage(file))).includes(SNIPPETS);
  const isRepeated = (page: string): boolean =>
    !changed.includes(page) && testsUsing([page]).every((test) => test === SNIPPETS || !tests.has(test));
  return { tests, repeatedPages: isRunnerSame ? files.filter(isPage).filter(isRepeated) : [] };
}

/** Empties these pages, so that the release's test of snippets passes over them. */
export function emptyPages(tree: string, pages: readonly string[]): void {
  for (const page of pages) writeFileSync(join(tree, page), '');
}

function isPage(file: string): boolean {
  return file.endsWith('.md');
}

/** Only the code of a page is a program, so a page differs if one of its blocks is gone, or has changed in more than its layout. */
function differs(released: string, today: string): boolean {
  if (!existsSync(today)) return true;
  const [before, now] = [readFileSync(released), readFileSync(today)];
  if (!isPage(released)) return withoutTier(before) !== withoutTier(now);
  const kept = new Set(blocksOf(now.toString()));
  return blocksOf(before.toString()).some((block) => !kept.has(block));
}

/** CI runs the quick and the slow tier, so a test that has moved between them is still repeated. */
function withoutTier(file: Buffer): string {
  return file.toString('latin1').replace(/^\/\/ @tier slow\n/, '');
}

/** The code blocks of a page. Those in TypeScript lose their comments, line breaks and trailing commas. */
function blocksOf(page: string): string[] {
  return (page.match(CODE_BLOCK) ?? []).map((block) => {
    const [, fence, code] = /^ *(```ts\b.*)\n([^]*)```$/.exec(block) ?? [];
    if (fence === undefined || code === undefined) return block;
    const tokens = tokensOf(ts.createSourceFile('block.ts', code, ts.ScriptTarget.Latest, true));
    const isTrailing = (token: string, at: number): boolean =>
      /^[,;]$/.test(token) && /^[)\]}]$/.test(tokens[at + 1] ?? '');
    return JSON.stringify([fence, ...tokens.filter((token, at) => !isTrailing(token, at))]);
  });
}

function tokensOf(node: ts.Node): string[] {
  return ts.isToken(node) ? [node.getText()] : node.getChildren().flatMap(tokensOf);
}
