// Bundles the replica into one file, which starts at once: with the working tree's packages, or with those of the last release.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { build } from 'esbuild';

export const LAST_RELEASE = 'd158571b';

const root = join(import.meta.dirname, '../..');

/** The replica's programs. Each is made when it is first needed, and serves any number of runs. */
export class Programs implements Disposable {
  readonly #folder = mkdtempSync(join(tmpdir(), 'quorate-chaos-'));
  #current: Promise<string> | undefined;
  #lastRelease: Promise<string> | undefined;

  current(): Promise<string> {
    return (this.#current ??= bundle(join(import.meta.dirname, 'bank'), join(this.#folder, 'current.mjs')));
  }

  lastRelease(): Promise<string> {
    return (this.#lastRelease ??= bundleLastRelease(this.#folder));
  }

  [Symbol.dispose](): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

/** The bank and third-party modules are the present ones. */
function bundleLastRelease(folder: string): Promise<string> {
  const tree = join(folder, 'release');
  mkdirSync(join(tree, 'node_modules/@quorate'), { recursive: true });
  const paths = [':(glob)packages/*/src/**', ':(glob)packages/*/package.json'];
  const input = execFileSync('git', ['archive', LAST_RELEASE, ...paths], { cwd: root, maxBuffer: 2 ** 30 });
  execFileSync('tar', ['-x', '-C', tree], { input });
  for (const name of readdirSync(join(tree, 'packages')))
    symlinkSync(
      join(tree, 'packages', name),
      join(tree, 'node_modules', name === 'quorate' ? '' : '@quorate', name),
    );
  cpSync(join(import.meta.dirname, 'bank'), join(tree, 'bank'), { recursive: true });
  return bundle(join(tree, 'bank'), join(folder, 'release.mjs'));
}

async function bundle(bank: string, outfile: string): Promise<string> {
  await build({
    entryPoints: [join(bank, 'replica.ts')],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    target: 'node20',
    conditions: ['@quorate/source'],
    nodePaths: [join(root, 'node_modules')],
    // The drivers are CommonJS.
    banner: {
      js: `import { createRequire as requireFrom } from 'node:module'; const require = requireFrom(import.meta.url);`,
    },
    logLevel: 'error',
  });
  return outfile;
}
