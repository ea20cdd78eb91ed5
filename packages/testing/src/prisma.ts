import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const VERSION = '7.10.1';

/** A real Prisma in a folder of its own. */
export interface InstalledPrisma extends Disposable {
  readonly version: string;
  /** Loads one of its packages, or the generated client as `./generated`. */
  readonly load: NodeJS.Require;
}

/**
 * Installs Prisma with a client for the given models. For scripts and no test of the suite, because it takes 340 MB. Its
 * version is fixed here.
 */
export function installPrisma(models: string): InstalledPrisma {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-prisma-'));
  // The settings of the npm that started this script are those of the workspace.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('npm_')));
  // No telemetry, and no download of the engine for migrations, which generating a client does not use.
  Object.assign(env, { CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: process.execPath });
  const run = (command: string, ...parameters: string[]): void => {
    execFileSync(command, parameters, { cwd: folder, env, stdio: 'inherit' });
  };
  const schema = `
    generator client {
      provider = "prisma-client-js"
      output = "./generated"
    }
    datasource db {
      provider = "postgresql"
    }
    ${models}`;
  writeFileSync(join(folder, 'package.json'), '{}');
  writeFileSync(join(folder, 'schema.prisma'), schema);
  writeFileSync(join(folder, 'prisma.config.ts'), `export default { schema: 'schema.prisma' };`);
  const packages = ['prisma', '@prisma/client', '@prisma/adapter-pg'].map((name) => `${name}@${VERSION}`);
  run('npm', 'install', '--no-audit', '--no-fund', '--ignore-scripts', ...packages);
  run('npx', 'prisma', 'generate');
  return {
    version: VERSION,
    load: createRequire(join(folder, 'package.json')),
    [Symbol.dispose]: () => {
      rmSync(folder, { recursive: true });
    },
  };
}
