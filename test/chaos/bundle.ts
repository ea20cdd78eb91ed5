// Bundles the replica into one file, which starts at once: with the working tree's packages, or with those of the last release.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import type { quorate } from 'quorate';
import { LAST_RELEASE } from '../../scripts/releases.js';
import type { Database } from './bank/protocol.js';

const root = join(import.meta.dirname, '../..');

/** The replica's programs. Each is made when it is first needed, and serves any number of runs. */
export class Programs implements Disposable {
  readonly #folder = mkdtempSync(join(tmpdir(), 'quorate-chaos-'));
  readonly #bundles = new Map<string, Promise<string>>();
  #lastRelease: Promise<string> | undefined;

  current(database: Database): Promise<string> {
    const name = database === 'mongodb' ? 'mongodb-replica' : 'sql-replica';
    return this.#once(name, () => join(import.meta.dirname, 'bank', `${name}.ts`));
  }

  /** A node of a replicated store. */
  storeNode(): Promise<string> {
    return this.#once('store-node', () => join(import.meta.dirname, 'replicas/node/main.ts'));
  }

  storeNodeOfLastRelease(): Promise<string> {
    return this.#once('old-store-node', () => {
      const tree = unpack(LAST_RELEASE, join(this.#folder, 'old-store'));
      cpSync(join(import.meta.dirname, 'replicas/node'), join(tree, 'node'), { recursive: true });
      return join(tree, 'node/main.ts');
    });
  }

  lastRelease(): Promise<string> {
    return (this.#lastRelease ??= bundleLastRelease(this.#folder));
  }

  /** The participant `payments` of the three services, with the packages of the last release. */
  async paymentsOfLastRelease(): Promise<string> {
    await this.lastRelease();
    const folder = join(this.#folder, 'release/checkout');
    cpSync(join(import.meta.dirname, 'services/checkout'), folder, { recursive: true });
    return bundle(join(folder, 'payments.ts'), join(this.#folder, 'payments.mjs'));
  }

  /** The function `quorate` of the last release, loaded into this process. */
  async quorateOfLastRelease(): Promise<typeof quorate> {
    const file = await this.#once('old-quorate', () =>
      join(unpack(LAST_RELEASE, join(this.#folder, 'old-quorate')), 'packages/quorate/src/index.ts'),
    );
    return ((await import(pathToFileURL(file).href)) as { quorate: typeof quorate }).quorate;
  }

  [Symbol.dispose](): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }

  #once(name: string, entry: () => string): Promise<string> {
    const program = this.#bundles.get(name) ?? bundle(entry(), join(this.#folder, `${name}.mjs`));
    this.#bundles.set(name, program);
    return program;
  }
}

/** Writes the packages of a release into a folder, and returns it. */
function unpack(commit: string, tree: string): string {
  mkdirSync(join(tree, 'node_modules/@quorate'), { recursive: true });
  const paths = [':(glob)packages/*/src/**', ':(glob)packages/*/package.json'];
  const input = execFileSync('git', ['archive', commit, ...paths], { cwd: root, maxBuffer: 2 ** 30 });
  execFileSync('tar', ['-x', '-C', tree], { input });
  for (const name of readdirSync(join(tree, 'packages')))
    symlinkSync(
      join(tree, 'packages', name),
      join(tree, 'node_modules', name === 'quorate' ? '' : '@quorate', name),
    );
  return tree;
}

/** The bank and third-party modules are the present ones. */
function bundleLastRelease(folder: string): Promise<string> {
  const tree = unpack(LAST_RELEASE, join(folder, 'release'));
  cpSync(join(import.meta.dirname, 'bank'), join(tree, 'bank'), { recursive: true });
  return bundle(join(tree, 'bank/sql-replica.ts'), join(folder, 'release.mjs'));
}

async function bundle(entry: string, outfile: string): Promise<string> {
  await build({
    entryPoints: [entry],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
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
