import { readFileSync } from 'node:fs';
import { decode, encode } from '@jridgewell/sourcemap-codec';
import type { Plugin } from 'esbuild';
import { defineConfig } from 'tsup';

// One configuration for every package: tsup runs in the package's folder, and the entries are what its
// `exports` publish, so that a subpath cannot be published without being built.
const manifest = JSON.parse(readFileSync('package.json', 'utf8')) as {
  name: string;
  imports?: Record<string, Record<string, { '@quorate/source': string }>>;
  exports: Record<string, string | { '@quorate/source': string }>;
};
/** Each import path of this package and the source behind it. */
const sources = Object.entries(manifest.exports).flatMap(([subpath, target]) =>
  typeof target === 'string' || subpath.includes('*')
    ? []
    : [[manifest.name + subpath.slice(1), target['@quorate/source']] as const],
);
/** Private modules of which the user's platform chooses one, such as `#platform`. */
const { imports = {} } = manifest;
const alternatives = Object.values(imports).flatMap((targets) =>
  Object.values(targets).map((target) => target['@quorate/source']),
);

/**
 * Keeps one mapping for each stretch of output that comes from one source line, and none for each token in it. Stack traces and
 * breakpoints find their file and line as before, and the maps take a fifth of the space.
 */
const lineMaps: Plugin = {
  name: 'line-maps',
  setup(build) {
    build.onEnd(({ outputFiles = [] }) => {
      for (const file of outputFiles.filter(({ path }) => path.endsWith('.map'))) {
        const map = JSON.parse(file.text) as { mappings: string };
        const lines = decode(map.mappings).map((segments) =>
          segments
            .filter(
              ([, source, line], at) => source !== segments[at - 1]?.[1] || line !== segments[at - 1]?.[2],
            )
            .map((segment) => segment.slice(0, 4) as typeof segment),
        );
        file.contents = Buffer.from(JSON.stringify({ ...map, names: [], mappings: encode(lines) }));
      }
    });
  },
};

export default defineConfig({
  entry: [...sources.map(([, source]) => source), ...alternatives],
  format: ['esm', 'cjs'],
  target: 'node20',
  platform: 'node',
  // Subpaths import the package's own classes by its name. Left external, each class exists once per module
  // system, however many subpaths a service loads.
  external: [manifest.name, ...Object.keys(imports)],
  esbuildOptions(options, { format }) {
    // Node 20 has them. Without this a literal with \p{…} becomes a `new RegExp` wherever it is used.
    options.supported = { 'regexp-unicode-property-escapes': true };
    // The maps name files and lines of `src` for stack traces. The sources themselves would make an install 60 % larger.
    options.sourcesContent = false;
    // Makes installs smaller, and keeps all names. ESM stays as it is, because bundlers need its comments to drop unused code.
    if (format === 'cjs') Object.assign(options, { minifyWhitespace: true, lineLimit: 160 });
  },
  sourcemap: true,
  esbuildPlugins: [lineMaps],
  // The declarations in `dist` are those of scripts/declarations.mjs.
  clean: ['!**/*.d.{ts,cts}'],
  removeNodeProtocol: false,
});
