// Tells `vitest --changed` which test files a change can break. Vitest itself only follows imports. Here a file also
// uses every file or folder that one of its strings names. So the programs that a test starts, the data that it reads
// and the snippets of READMEs count too.
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { drillsOf } from './changed-drills.mjs';
import { namesIn } from './named-files.mjs';

const SCANNED = /\.(?:[cm]?[jt]sx?|md)$/;
/** Only the tests that use this file can be broken through an import of types. */
const COMPILER = 'test/type-errors.ts';
const ALL_TYPE_TESTS = 'test/integration/types.test.ts';
/** The end of a path: a file with its ending, or anything in a folder. */
const END = /\w\/\*$|\.[a-z]{2,4}$/;
const ONLY_ENDING = /^[*/]+\.\w+$/;

/** Vitest's hook: returns the files that git reports as changed, and the tests that they can break. */
export function findChangedFiles({ root, changedSince }) {
  const changed = changedInGit(root, changedSince);
  return [...changed, ...testSelector(root)(changed), ...drillsOf(root, changed)];
}

/** The files that are new or changed in the working tree, or in the commits since this branch left `changedSince`. */
export function changedInGit(root, changedSince) {
  return [
    ...git(root, 'diff', '--name-only', '--relative', 'HEAD'),
    ...git(root, 'ls-files', '--others', '--exclude-standard'),
    ...(typeof changedSince === 'string'
      ? git(root, 'diff', '--name-only', '--relative', `${changedSince}...HEAD`)
      : []),
  ];
}

export default { findChangedFiles };

/**
 * Returns the function that lists the test files which use one of some files, directly or through others. Outside of a package, a name
 * that is only an ending can mean any such file of the repository. With `isNarrow`, it means those below the folder of its own file.
 */
export function testSelector(
  root,
  { files = git(root, 'ls-files', '--cached', '--others', '--exclude-standard'), isNarrow = false } = {},
) {
  const { users, typeUsers } = usersOf(root, files, isNarrow);
  const compiling = testsAbove([COMPILER], users);
  return (changed) => [
    ...new Set([
      ...testsAbove(changed, users),
      ...testsAbove(changed, users, typeUsers).filter((test) => compiling.includes(test)),
    ]),
  ];
}

/** The test files that may load a third-party package, directly or through others. */
export function testsUsing(root, name) {
  return testSelector(root)(git(root, 'grep', '-lF', '--untracked', `'${name}'`));
}

function testsAbove(files, ...graphs) {
  const affected = new Set(files);
  for (const file of affected)
    for (const users of graphs) for (const user of users.get(file) ?? []) affected.add(user);
  return [...affected].filter((file) => file.endsWith('.test.ts'));
}

function git(root, ...args) {
  return execFileSync('git', args, { cwd: root, encoding: 'utf8' }).split('\n').filter(Boolean);
}

/** Maps each file to the files that name it, and to those that import its types alone. */
function usersOf(root, files, isNarrow) {
  const known = new Set(files);
  const users = new Map(files.map((file) => [file, new Set()]));
  const typeUsers = new Map(files.map((file) => [file, new Set()]));
  const entries = new Map();
  const privates = new Map();
  const endings = new Map();
  const workspaces = [];
  for (const file of files.filter((one) => /^(?:packages|examples)\/[^/]+\/package\.json$/.test(one))) {
    const { name, exports = {}, imports = {} } = JSON.parse(readFileSync(join(root, file), 'utf8'));
    workspaces.push(`${dirname(file)}/`);
    for (const [path, target] of Object.entries(exports)) {
      entries.set(name + path.slice(1), join(dirname(file), target['@quorate/source'] ?? target));
    }
    // A private import, such as `#platform`, has a file for each condition.
    for (const [path, target] of Object.entries(imports)) {
      const targets = JSON.stringify(target).match(/\.\/[^"]+/g) ?? [];
      privates.set(
        `${dirname(file)}/${path}`,
        targets.map((one) => join(dirname(file), one)),
      );
    }
  }

  /** The files that a name can mean: exactly one if it is an import or a path relative to the file that contains it. */
  function* meant(name, file) {
    if (entries.has(name)) return yield entries.get(name);
    const [first, ...subpath] = name.split('/');
    if (entries.has(`${first}/*`)) return yield entries.get(`${first}/*`).replace('*', subpath.join('/'));
    const workspace = workspaces.find((one) => file.startsWith(one)) ?? '';
    if (name.startsWith('#')) return yield* privates.get(workspace + name) ?? [];
    const path = join(dirname(file), name);
    const exact = [path, path.replace(/\.js$/, '.ts'), path.replace(/\.js$/, '.tsx')].find((one) =>
      known.has(one),
    );
    if (exact !== undefined) return yield exact;
    // A path that is built from parts, or relative to another folder: its end is searched for in the whole workspace.
    const end = name.replaceAll(/\$\{[^}]*\}/g, '*').replace(/^(?:\.\.?\/)+/, '');
    if (!END.test(end) || /[^\w@./*-]/.test(end)) return;
    if (!endings.has(end)) {
      const pattern = new RegExp(`(?:^|/)${end.replaceAll('.', '\\.').replaceAll('*', '[^/]*')}$`);
      const last = end.slice(end.lastIndexOf('*') + 1);
      endings.set(
        end,
        files.filter((one) => one.endsWith(last) && pattern.test(one)),
      );
    }
    const folder = workspace || (isNarrow && ONLY_ENDING.test(end) ? `${dirname(file)}/` : '');
    yield* endings.get(end).filter((one) => one.startsWith(folder));
  }

  for (const file of files) {
    if (!SCANNED.test(file) || !existsSync(join(root, file))) continue;
    // SQL and Lua are embedded into a module beside their folder. Some subpaths of quorate have the same name.
    const embedded = /^(.*\/(?:sql|lua))\.gen\.ts$/.exec(file)?.[1];
    if (embedded !== undefined && !file.includes('/subpaths/')) {
      for (const one of files) if (one.startsWith(`${embedded}/`)) users.get(one).add(file);
      continue;
    }
    const text = readFileSync(join(root, file), 'utf8');
    const { names, types } = namesIn(file, text);
    for (const name of new Set(names)) for (const one of meant(name, file)) users.get(one)?.add(file);
    for (const name of types) for (const one of meant(name, file)) typeUsers.get(one)?.add(file);
    if (/expectTypeOf|@ts-expect-error/.test(text)) typeUsers.get(file).add(ALL_TYPE_TESTS);
  }
  return { users, typeUsers };
}
