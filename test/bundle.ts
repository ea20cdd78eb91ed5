import { dirname } from 'node:path';
import { build, type Plugin } from 'esbuild';

const othersStayOut: Plugin = {
  name: 'other packages stay out',
  setup: (bundler) =>
    bundler.onResolve({ filter: /^[^./#]/ }, ({ path }) =>
      /^(@quorate\/|quorate(\/|$))/.test(path) ? undefined : { path, external: true },
    ),
};

/**
 * Writes a program of the manual into one file with our sources, since loading those one by one takes longer than most such
 * programs. `check:packages` tries the real modules.
 */
export async function bundle(program: string, path: string): Promise<void> {
  await build({
    stdin: { contents: program, resolveDir: dirname(path) },
    outfile: path,
    bundle: true,
    platform: 'node',
    format: path.endsWith('.cjs') ? 'cjs' : 'esm',
    target: 'node20',
    conditions: ['@quorate/source'],
    keepNames: true,
    plugins: [othersStayOut],
  });
}
