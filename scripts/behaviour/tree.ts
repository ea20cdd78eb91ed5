// Builds the tree in which the programs of a release run: the release's files, with today's sources in place of its own.
import { execFileSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';

/** The parts of each package that come from today, also for the test servers. Its tests and README stay those of the release. */
const PRODUCT = 'packages/*/{package.json,src,bin}';
/**
 * With today's table of releases, the drills of upgrades begin on the release that users have. The file that seeds fast-check
 * must fit the installed version.
 */
const TOOLS = ['scripts/releases.ts', 'test/property-seed.ts'];

/** Writes the files of `commit` into `tree`. */
export function unpack(root: string, commit: string, tree: string): void {
  const input = execFileSync('git', ['archive', commit], { cwd: root, maxBuffer: 2 ** 30 });
  execFileSync('tar', ['-x', '-C', tree], { input });
}

/** Lets the tests in `tree` read the commits of `root`, because the drills of upgrades take a release from git. */
export function lendHistory(root: string, tree: string): void {
  const args = ['rev-parse', '--path-format=absolute', '--git-path', 'objects'];
  execFileSync('git', ['init', '--quiet'], { cwd: tree });
  writeFileSync(join(tree, '.git/objects/info/alternates'), execFileSync('git', args, { cwd: root }));
}

/** Replaces the release's packages by copies of today's. */
export function installToday(root: string, tree: string): void {
  for (const part of globSync(PRODUCT, { cwd: tree })) rmSync(join(tree, part), { recursive: true });
  for (const part of globSync([PRODUCT, ...TOOLS], { cwd: root }))
    cpSync(join(root, part), join(tree, part), { recursive: true });
}

/** Lends `tree` today's third-party modules. The names of our packages lead to its own folders. */
export function linkModules(root: string, tree: string): void {
  // One link for each module, so that caches which the tests write below node_modules stay in the tree.
  for (const workspace of ['.', ...globSync('{packages,examples}/*', { cwd: tree })]) {
    const folder = join(workspace, 'node_modules');
    if (!existsSync(join(root, folder))) continue;
    mkdirSync(join(tree, folder));
    for (const name of readdirSync(join(root, folder)).filter((one) => !/^(\.(?!bin)|@?quorate$)/.test(one)))
      symlinkSync(join(root, folder, name), join(tree, folder, name));
  }
  mkdirSync(join(tree, 'node_modules/@quorate'));
  for (const name of readdirSync(join(tree, 'packages')))
    symlinkSync(
      join(tree, 'packages', name),
      join(tree, 'node_modules', name === 'quorate' ? '' : '@quorate', name),
    );
}
