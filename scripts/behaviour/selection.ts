// Finds the test files of a release that use the packages as a program does: through their public entry points alone.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { publishedPackages } from '../surface/packages.ts';

/** The test files of a tree, from its root. */
export interface Selection {
  readonly usable: readonly string[];
  /** The other files, each with the reason why it is left out. */
  readonly leftOut: ReadonlyMap<string, string>;
}

const CODE = /\.[cm]?[jt]sx?$/;
/** A string that can be an import, or the path of a program that a test starts. */
const NAME = /['"`]([\w@./-]+)['"`]/g;
/** These imports are gone when the file runs. */
const TYPE_IMPORT = /^(?:import|export) type [^;]*;/gm;
/** Captures the package. */
const INTERNAL = /^@quorate\/([^/]+)\/internal(?:\/|$)/;
/** These check the repository, its scripts and its test servers, not what a program does. */
const REPOSITORY =
  /^packages\/testing\/|^test\/(?!deprecated\.)[^/]+$|^test\/integration\/(?:bench|changed-files|ci-steps|lint|night|types)\./;
/** Tests on clusters of servers run only at night. */
const CLUSTERS = /(?:^|\/)test\/clusters\//;

/** Sorts the test files of `tree`, which must still have the release's own sources. */
export function selectTests(tree: string): Selection {
  const packages = publishedPackages(tree);
  const entries = new Set(packages.flatMap((one) => Object.values(one.entries)));
  const sources = packages.map(({ name }) => join(tree, 'packages', name, 'src/'));
  const isSource = (file: string): boolean => sources.some((folder) => file.startsWith(folder));

  /**
   * The first name that is not public, in a test or in the files that it uses. The `/internal` of another package is allowed, because
   * tests only open their servers with it.
   */
  function privateNameOf(test: string): string | undefined {
    const files = new Set([join(tree, test)]);
    for (const file of files) {
      for (const [, name = ''] of readFileSync(file, 'utf8').replaceAll(TYPE_IMPORT, '').matchAll(NAME)) {
        if (test.startsWith(`packages/${INTERNAL.exec(name)?.[1] ?? ''}/`)) return name;
        const used = codeFileOf(join(dirname(file), name));
        if (used === undefined || entries.has(used)) continue;
        if (isSource(used)) return relative(tree, used);
        files.add(used);
      }
    }
    return undefined;
  }

  function reasonAgainst(test: string): string | undefined {
    if (REPOSITORY.test(test)) return 'checks the repository';
    if (CLUSTERS.test(test)) return 'needs a cluster of servers';
    const name = privateNameOf(test);
    return name === undefined ? undefined : `uses ${name}`;
  }

  const usable: string[] = [];
  const leftOut = new Map<string, string>();
  for (const test of readdirSync(tree, { recursive: true, encoding: 'utf8' }).sort()) {
    if (!test.endsWith('.test.ts')) continue;
    const reason = reasonAgainst(test);
    if (reason === undefined) usable.push(test);
    else leftOut.set(test, reason);
  }
  return { usable, leftOut };
}

function codeFileOf(path: string): string | undefined {
  if (!CODE.test(path)) return undefined;
  return [path, path.replace(/\.js$/, '.ts')].find((one) =>
    statSync(one, { throwIfNoEntry: false })?.isFile(),
  );
}
