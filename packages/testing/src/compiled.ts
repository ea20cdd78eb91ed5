import { existsSync } from 'node:fs';
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { basename, dirname, join, relative } from 'node:path';
import { QuorateError, randomId, systemRuntime } from '@quorate/runtime';

/** Packages with so many small modules that they only load quickly as part of the program. */
const TAKEN_IN = /^(@quorate\/|quorate($|\/)|typebox($|\/)|@fastify\/type-provider-typebox$)/;

// Each match of these filters costs a message from esbuild, so they leave out the thousands in the packages' sources.
const NOT_OUR_SCOPE = /^([^./#@]|@[^q])/;
const UNPUBLISHED = /[\\/](examples|test|testing|bench)[\\/].*\.ts$/;

const made = new Map<string, Promise<string>>();

/**
 * Compiles a TypeScript program of this repository with everything that it imports from it, once per process, and
 * returns the JavaScript file. Its process starts four times as fast as one that compiles what it loads, which matters
 * for processes that are killed and started again and again. Each module keeps its `dirname`, and so finds the files
 * beside its source. The rest of `import.meta` is that of the compiled file.
 */
export function compiled(program: string): Promise<string> {
  let file = made.get(program);
  if (file === undefined) {
    file = compile(program);
    made.set(program, file);
  }
  return file;
}

async function compile(program: string): Promise<string> {
  const workspace = workspaceOf(program);
  // Below the workspace, so that modules left out of the file are found as they are from the sources.
  const folder = join(workspace, 'node_modules', '.cache', 'compiled');
  const file = join(folder, `${relative(workspace, program).replaceAll(/[^\w.-]/g, '-')}.mjs`);
  const { build } = await import('esbuild');
  const { outputFiles } = await build({
    entryPoints: [program],
    outfile: file,
    bundle: true,
    platform: 'node',
    format: 'esm',
    target: 'node26',
    // As in the published build.
    supported: { using: false },
    conditions: ['@quorate/source'],
    sourcemap: 'inline',
    sourcesContent: false,
    write: false,
    plugins: [
      {
        name: 'leave packages out',
        setup(bundler) {
          bundler.onResolve({ filter: NOT_OUR_SCOPE }, ({ path, kind }) =>
            kind === 'entry-point' || TAKEN_IN.test(path) ? undefined : { path, external: true },
          );
        },
      },
      {
        name: 'keep the folders of modules',
        setup(bundler) {
          bundler.onLoad({ filter: UNPUBLISHED }, async ({ path }) => {
            const source = await readFile(path, 'utf8');
            const folder = JSON.stringify(dirname(path));
            return { contents: source.replaceAll(/\bimport\.meta\.dirname\b/g, () => folder), loader: 'ts' };
          });
        },
      },
    ],
  });
  const [output] = outputFiles;
  if (output === undefined) throw new QuorateError('COMPILE_FAILED', `${program} gave no program`);
  await mkdir(folder, { recursive: true });
  // Another process may be starting a program from this file: it is replaced as a whole.
  const draft = join(folder, `.${basename(file)}.${randomId(systemRuntime)}`);
  await writeFile(draft, output.contents);
  await rename(draft, file);
  return file;
}

/** The nearest folder above a file that is a package. */
export function workspaceOf(file: string): string {
  let folder = dirname(file);
  while (!existsSync(join(folder, 'package.json')) && folder !== dirname(folder)) folder = dirname(folder);
  return folder;
}
