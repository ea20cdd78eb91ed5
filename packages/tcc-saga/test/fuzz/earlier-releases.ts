// The package as earlier releases had it, bundled from git.
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as current from '@quorate/tcc-saga';
import { build } from 'esbuild';

export type Kit = typeof current;

const root = join(import.meta.dirname, '../../../..');

/** With the exports of the packages `others`. Those that they need in turn are `needed`. */
export async function kitOf(commit: string, others: string[] = [], needed: string[] = []): Promise<Kit> {
  const tree = mkdtempSync(join(tmpdir(), 'quorate-release-'));
  try {
    const packages = ['runtime', 'sql', 'tcc-saga', ...others, ...needed].map((name) => `packages/${name}`);
    execFileSync('git', ['archive', '-o', join(tree, 'tar'), commit, ...packages], { cwd: root });
    execFileSync('tar', ['xf', 'tar'], { cwd: tree });
    mkdirSync(join(tree, 'node_modules/@quorate'), { recursive: true });
    for (const name of readdirSync(join(tree, 'packages')))
      symlinkSync(join(tree, 'packages', name), join(tree, 'node_modules/@quorate', name));
    const outfile = join(tree, 'kit.mjs');
    await build({
      stdin: {
        contents: ['tcc-saga', ...others].map((name) => `export * from '@quorate/${name}';`).join('\n'),
        resolveDir: tree,
      },
      outfile,
      bundle: true,
      platform: 'node',
      format: 'esm',
      conditions: ['@quorate/source'],
      nodePaths: [join(root, 'node_modules')],
      tsconfigRaw: {},
      logLevel: 'error',
    });
    return (await import(pathToFileURL(outfile).href)) as Kit;
  } finally {
    rmSync(tree, { recursive: true });
  }
}
