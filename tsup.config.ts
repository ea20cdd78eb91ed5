import { readFileSync } from 'node:fs';
import { decode, encode, type SourceMapSegment } from '@jridgewell/sourcemap-codec';
import { type Plugin, transformSync } from 'esbuild';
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

/** Node 20 has them. Without this a literal with \p{…} becomes a `new RegExp` wherever it is used. */
const SUPPORTED = { 'regexp-unicode-property-escapes': true };

interface Mapped {
  readonly mappings: string;
}

/** Joins the source maps of two steps. The `later` step must have copied the tokens that the `earlier` one wrote. */
function chained(later: Mapped, earlier: Mapped): Mapped {
  const origins = decode(earlier.mappings).map((line) => new Map(line.map((one) => [one[0], one])));
  const lines = decode(later.mappings).map((segments) =>
    segments.flatMap(([column, , line = -1, from = -1]) => {
      const origin = origins[line]?.get(from);
      return origin === undefined ? [] : [[column, ...origin.slice(1, 4)] as SourceMapSegment];
    }),
  );
  return { mappings: encode(lines) };
}

/**
 * Lets the CommonJS entries of a package share chunks, as those of ESM do, so that no entry has a copy of another's code. esbuild
 * splits only ESM, so each file is converted afterwards.
 */
const splitCommonJs: Plugin = {
  name: 'split-commonjs',
  setup(build) {
    if (build.initialOptions.format !== 'cjs') return;
    Object.assign(build.initialOptions, { format: 'esm', splitting: true });
    build.onEnd(({ outputFiles = [] }) => {
      for (const map of outputFiles.filter(({ path }) => path.endsWith('.cjs.map'))) {
        const file = outputFiles.find(({ path }) => `${path}.map` === map.path);
        if (file === undefined) continue;
        // Jest has no `import()` by default.
        const code = file.text.replace(
          /\bimport\(("\.[^"]+\.cjs")\)/g,
          'Promise.resolve().then(() => require($1))',
        );
        const converted = transformSync(code, {
          format: 'cjs',
          target: 'node20',
          supported: SUPPORTED,
          banner: '"use strict";',
          sourcemap: true,
        });
        const original = JSON.parse(map.text) as Mapped;
        file.contents = Buffer.from(converted.code);
        map.contents = Buffer.from(
          JSON.stringify({ ...original, ...chained(JSON.parse(converted.map) as Mapped, original) }),
        );
      }
    });
  },
};

/** Doc comments, which editors read from the declarations, and lines with nothing but a comment. */
const COMMENTS = [/^ *\/\*\*(?:(?!\*\/)[^])*\*\/$/gm, /^ *\/\/ .*$/gm];

/** Empties the lines of comments. Line numbers stay, so the maps still fit. */
const dropComments: Plugin = {
  name: 'drop-comments',
  setup(build) {
    const tokensOf = (code: string): string => transformSync(code, { minifyWhitespace: true }).code;
    build.onEnd(({ outputFiles = [] }) => {
      for (const file of outputFiles.filter(({ path }) => /\.c?js$/.test(path))) {
        let { text } = file;
        for (const pattern of COMMENTS) {
          const code = text.replaceAll(pattern, (comment) => comment.replaceAll(/./g, ''));
          // A template literal may have lines that look like a comment.
          if (code !== text && tokensOf(code) === tokensOf(text)) text = code;
        }
        file.contents = Buffer.from(text);
      }
    });
  },
};

/**
 * Keeps one mapping for each stretch of output that comes from one source line, and none for indentation and closing brackets.
 * Stack traces and breakpoints find their file and line as before, and the maps take a fraction of the space.
 */
const lineMaps: Plugin = {
  name: 'line-maps',
  setup(build) {
    build.onEnd(({ outputFiles = [] }) => {
      for (const file of outputFiles.filter(({ path }) => path.endsWith('.map'))) {
        const map = JSON.parse(file.text) as Mapped;
        const code = outputFiles.find(({ path }) => `${path}.map` === file.path)?.text.split('\n') ?? [];
        const lines = decode(map.mappings).map((segments, row) =>
          segments
            .filter(
              ([, source, line], at) => source !== segments[at - 1]?.[1] || line !== segments[at - 1]?.[2],
            )
            .filter(([column], at, kept) =>
              /[^\s)\]};,]/.test(code[row]?.slice(column, kept[at + 1]?.[0]) ?? ''),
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
  esbuildOptions(options) {
    options.supported = SUPPORTED;
    // The maps name files and lines of `src` for stack traces. The sources themselves would make an install much larger.
    options.sourcesContent = false;
  },
  sourcemap: true,
  esbuildPlugins: [splitCommonJs, dropComments, lineMaps],
  // The declarations in `dist` are those of scripts/declarations.mjs.
  clean: ['!**/*.d.{ts,cts}'],
  removeNodeProtocol: false,
});
