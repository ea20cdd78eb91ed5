// Builds the tree in which the tests of a release run: the release's files, with today's sources in place of its own.
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Package, publishedPackages } from '../surface/packages.ts';

/** The parts of a package that users get. Its tests, benchmarks and README stay those of the release. */
export const PRODUCT = ['package.json', 'src', 'bin'];

/** The emulator of SQS is a server like the others, so the tests of a release get today's. */
const EMULATOR = ['packages/testing/src/moto-server.py', 'packages/testing/src/services/sqs.ts'];

/** Writes the files of `commit` into `tree`. */
export function unpack(root: string, commit: string, tree: string): void {
  const input = execFileSync('git', ['archive', commit], { cwd: root, maxBuffer: 2 ** 30 });
  execFileSync('tar', ['-x', '-C', tree], { input });
}

/** Lets the tests in `tree` read the commits of `root`, because some run the code of still earlier releases. */
export function lendHistory(root: string, tree: string): void {
  const args = ['rev-parse', '--path-format=absolute', '--git-path', 'objects'];
  execFileSync('git', ['init', '--quiet'], { cwd: tree });
  writeFileSync(join(tree, '.git/objects/info/alternates'), execFileSync('git', args, { cwd: root }));
}

/** Replaces the release's published packages by copies of today's, and lends it today's third-party modules and emulator. */
export function installToday(root: string, tree: string): void {
  const [released, today] = [publishedPackages(tree), publishedPackages(root)];
  for (const { name } of today) {
    for (const part of PRODUCT) {
      const [from, to] = [join(root, 'packages', name, part), join(tree, 'packages', name, part)];
      rmSync(to, { recursive: true, force: true });
      if (existsSync(from)) cpSync(from, to, { recursive: true });
    }
  }
  for (const one of released) forwardMovedEntries(one);
  for (const file of EMULATOR) if (existsSync(join(tree, file))) cpSync(join(root, file), join(tree, file));
  linkModules(root, tree);
}

/** A test may import an entry point by the path of its source file, which may have moved since. */
function forwardMovedEntries({ entries }: Package): void {
  for (const [path, file] of Object.entries(entries)) {
    if (existsSync(file)) continue;
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, `export * from '${moduleName(path)}';\n`);
  }
}

function linkModules(root: string, tree: string): void {
  const workspaces = ['packages', 'examples'].flatMap((kind) =>
    readdirSync(join(tree, kind)).map((name) => join(kind, name)),
  );
  // One link for each module, so that caches which the tests write below node_modules stay in the tree.
  for (const folder of ['.', ...workspaces].map((workspace) => join(workspace, 'node_modules'))) {
    if (!existsSync(join(root, folder))) continue;
    mkdirSync(join(tree, folder), { recursive: true });
    for (const name of readdirSync(join(root, folder)).filter((one) => !/^(\.(?!bin)|@?quorate$)/.test(one)))
      symlinkSync(join(root, folder, name), join(tree, folder, name));
  }
  mkdirSync(join(tree, 'node_modules/@quorate'));
  for (const name of readdirSync(join(tree, 'packages')))
    symlinkSync(join(tree, 'packages', name), join(tree, 'node_modules', moduleName(name)));
}

/** The name by which programs import a path such as `sql/pg`. */
function moduleName(path: string): string {
  return /^quorate(\/|$)/.test(path) ? path : `@quorate/${path}`;
}
