// Our packages and versions of their peers, for scripts that install them as a service would.
import { execFile } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import semver from 'semver';

export const root = join(import.meta.dirname, '..');
export const run = promisify(execFile);

/** The manifest of a package of this workspace. */
export function manifestOf(name) {
  return JSON.parse(readFileSync(join(root, 'packages', name, 'package.json'), 'utf8'));
}

/** The folders of the packages that are published. */
export function published() {
  return readdirSync(join(root, 'packages')).filter((name) => manifestOf(name).private !== true);
}

/** The folders of the examples that are workspaces. */
export function examples() {
  return readdirSync(join(root, 'examples')).filter((name) =>
    existsSync(join(root, 'examples', name, 'package.json')),
  );
}

/** Whether this is the name of one of our packages. */
export function isOurs(name) {
  return name === 'quorate' || name.startsWith('@quorate/');
}

/** The folder of one of our packages, from its name with or without the scope. */
export function folderOf(name) {
  return name.replace(/^@quorate\//, '');
}

/** These folders, and then those of all our packages that they depend on, directly or not. */
export function withDependencies(names) {
  // A set visits what is added to it on the way.
  const found = new Set(names);
  for (const name of found)
    for (const used of Object.keys(manifestOf(name).dependencies ?? {}).filter(isOurs))
      found.add(folderOf(used));
  return [...found];
}

/** A path as one word of a command that the user pastes into a shell. */
export function shellWord(path) {
  if (/^[\w@./-]+$/.test(path)) return path;
  return process.platform === 'win32' ? `"${path}"` : `'${path.replaceAll("'", String.raw`'\''`)}'`;
}

/** The oldest or newest version of a package in all ranges that runs on this Node, as `name@version`. */
export async function versionOf(name, ranges, age) {
  const { stdout } = await run('npm', ['view', `${name}@${ranges[0]}`, 'version', 'engines.node', '--json']);
  const usable = [JSON.parse(stdout)]
    .flat()
    .map((one) => (typeof one === 'string' ? { version: one } : one))
    .filter(({ version }) => ranges.every((range) => semver.satisfies(version, range)))
    .filter((one) => semver.satisfies(process.version, one['engines.node'] ?? '*'))
    .map(({ version }) => version)
    .sort(semver.compare);
  return `${name}@${age === 'oldest' ? usable[0] : usable.at(-1)}`;
}
