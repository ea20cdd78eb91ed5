/** Libraries that a benchmark compares with, and that the workspace does not depend on. */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { recordLibrary } from './figures.js';

type Versions = Readonly<Record<string, string>>;

const CACHE = join(import.meta.dirname, '../../../../node_modules/.cache/bench-peers');

/**
 * Installs exact `versions` into a folder of their own, unless an earlier call did. Returns the path of a manifest, from which
 * `createRequire` loads them. A benchmark calls it before it starts its processes, so that they do not all install at once.
 */
export function installPeers(versions: Versions): string {
  const text = JSON.stringify({ dependencies: versions });
  const folder = join(CACHE, hash('sha256', text).slice(0, 12));
  const manifest = join(folder, 'package.json');
  // npm writes this file last.
  if (!existsSync(join(folder, 'package-lock.json'))) {
    mkdirSync(folder, { recursive: true });
    writeFileSync(manifest, text);
    const flags = ['--no-audit', '--no-fund', '--ignore-scripts', '--no-engine-strict', '--loglevel=error'];
    execFileSync('npm', ['install', '--prefix', folder, ...flags], { cwd: folder });
  }
  for (const [name, version] of Object.entries(versions)) recordLibrary(name, version.replace(/.*@/, ''));
  return manifest;
}

/** Installs `versions` as `installPeers` does, and returns the function that loads them. */
export function loadPeers(versions: Versions): (name: string) => unknown {
  return createRequire(installPeers(versions));
}
