/** Libraries that a benchmark compares with, and that the workspace does not depend on. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { condaPrograms } from '../conda.js';
import { recordLibrary, recordNode } from './figures.js';

/**
 * Installs exact `versions` into a cache of the package in `packageFolder`, which later runs use again. Returns the path of a
 * manifest, from which `createRequire` loads them.
 */
export function installPeers(packageFolder: string, versions: Readonly<Record<string, string>>): string {
  const folder = join(packageFolder, 'node_modules/.cache/peers');
  mkdirSync(folder, { recursive: true });
  const manifest = join(folder, 'package.json');
  writeFileSync(manifest, JSON.stringify({ dependencies: versions }));
  const flags = ['--no-audit', '--no-fund', '--ignore-scripts', '--no-engine-strict', '--loglevel=error'];
  execFileSync('npm', ['install', '--prefix', folder, ...flags], { cwd: folder });
  for (const [name, version] of Object.entries(versions)) recordLibrary(name, version);
  return manifest;
}

/** The path of a Node of at least version `major`: the one that runs this process, or else conda-forge's. */
export async function nodeOfAtLeast(major: number): Promise<string> {
  if (Number.parseInt(process.versions.node) >= major) return process.execPath;
  const programs = await condaPrograms('nodejs=24');
  if (programs === undefined)
    throw new Error(`This benchmark needs Node ${major} or newer, or micromamba, which can fetch it.`);
  const node = join(programs, 'node');
  recordNode(execFileSync(node, ['--print', 'process.versions.node'], { encoding: 'utf8' }).trim());
  return node;
}
