// A temporary copy of the built workspace, in which versions can change.
import { cpSync, existsSync, globSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { writePages } from '../docs/packed-manual.mjs';
import { published, root } from '../packed.mjs';
import { freshFolder, inProject } from './project.mjs';

/** Copies the files that git knows and the builds, with the pages that a release publishes. */
export async function copyWorkspace() {
  const parent = freshFolder();
  // Above the copy, Node finds the tools and npm leaves them alone.
  symlinkSync(join(root, 'node_modules'), join(parent, 'node_modules'), 'junction');
  const copy = join(parent, 'quorate');
  const tracked = (await inProject(root, ['git', 'ls-files'])).trim().split('\n');
  for (const path of [...tracked, ...published().map((name) => `packages/${name}/dist`)])
    if (existsSync(join(root, path))) cpSync(join(root, path), join(copy, path), { recursive: true });
  for (const name of published()) writePages(name, join(copy, 'packages', name));
  await inProject(copy, ['git', 'init']);

  const read = (path) => JSON.parse(readFileSync(join(copy, path), 'utf8'));
  const packages = () =>
    published().map((name) => ({
      ...read(`packages/${name}/package.json`),
      folder: join(copy, 'packages', name),
    }));

  return {
    /** The manifests of the published packages, each with its `folder`. */
    packages,

    /** The entries of the lock file for everything that is installed or linked. */
    locked: () =>
      Object.entries(read('package-lock.json').packages).filter(([path]) => path.includes('node_modules/')),

    addChangeset(name, type) {
      writeFileSync(join(copy, '.changeset/rehearsal.md'), `---\n'${name}': ${type}\n---\n\nA rehearsal.\n`);
    },

    /** Runs `release:version` if a changeset waits, and returns the packages that got a new version. */
    async version() {
      if (globSync('.changeset/!(README).md', { cwd: copy }).length === 0) return [];
      const before = packages();
      await inProject(copy, ['npm', 'run', 'release:version']);
      return packages().filter(({ version }, at) => version !== before[at].version);
    },
  };
}
