// The published packages of a checkout, from their manifests.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** A published package. */
export interface Package {
  /** Its folder's name. */
  readonly name: string;
  /** The source file of each public import path, such as `sql/pg`. `/internal` is not public. */
  readonly entries: Readonly<Record<string, string>>;
  /** The file of each program. */
  readonly programs: Readonly<Record<string, string>>;
}

interface Manifest {
  readonly private?: boolean;
  readonly exports: Record<string, string | { '@quorate/source': string }>;
  readonly bin?: Record<string, string>;
}

/** Reads the published packages below `root`. */
export function publishedPackages(root: string): Package[] {
  return readdirSync(join(root, 'packages')).flatMap((name) => {
    const folder = join(root, 'packages', name);
    const manifest = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as Manifest;
    if (manifest.private === true) return [];
    const entries: Record<string, string> = {};
    for (const [subpath, target] of Object.entries(manifest.exports)) {
      if (typeof target === 'string' || /\*|\/internal(\/|$)/.test(subpath)) continue;
      entries[name + subpath.slice(1)] = join(folder, target['@quorate/source']);
    }
    const programs: Record<string, string> = {};
    for (const [program, file] of Object.entries(manifest.bin ?? {})) programs[program] = join(folder, file);
    return [{ name, entries, programs }];
  });
}
