import { readFileSync } from 'node:fs';
import { decode, encode, type SourceMapSegment } from '@jridgewell/sourcemap-codec';
import { type Plugin, transformSync } from 'esbuild';
import { defineConfig } from 'tsup';
import { minifySync, parseSync, Visitor } from 'vite';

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

/** A line of compact code ends at the first place after this many characters. */
const LINE_CHARACTERS = 120;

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

/**
 * Makes CommonJS smaller: no whitespace, and short names for variables. Functions and classes keep their names for stack traces,
 * which esbuild could only do at a cost at run time. ESM stays readable, and keeps the comments by which bundlers drop unused code.
 */
const compactCommonJs: Plugin = {
  name: 'compact-commonjs',
  setup(build) {
    build.onEnd(({ outputFiles = [] }) => {
      for (const map of outputFiles.filter(({ path }) => path.endsWith('.cjs.map'))) {
        const file = outputFiles.find(({ path }) => `${path}.map` === map.path);
        if (file === undefined) continue;
        // esbuild goes first, because it would lengthen every short name that shadows another.
        const terse = transformSync(file.text, {
          target: 'node20',
          supported: SUPPORTED,
          minifySyntax: true,
          sourcemap: true,
        });
        const mangle = { toplevel: true, keepNames: true };
        const short = minifySync(file.path, terse.code, { compress: false, mangle, sourcemap: true });
        if (short.errors[0] !== undefined) throw new Error(`${file.path}: ${short.errors[0].message}`);
        const original = JSON.parse(map.text) as Mapped;
        const steps = [short.map as Mapped, JSON.parse(terse.map) as Mapped, original];
        const { code, mappings } = wrapped(file.path, short.code, steps.reduce(chained));
        file.contents = Buffer.from(`${code.trimEnd()}\n`);
        map.contents = Buffer.from(JSON.stringify({ ...original, mappings }));
      }
    });
  },
};

/** Breaks long lines before statements and members, because Node prints the whole line in which an uncaught error was thrown. */
function wrapped(path: string, code: string, { mappings }: Mapped): Mapped & { code: string } {
  const starts: number[] = [];
  const allow = (nodes: readonly { start: number }[]): void => {
    for (const { start } of nodes) starts.push(start);
  };
  new Visitor({
    Program: ({ body }) => allow(body),
    BlockStatement: ({ body }) => allow(body),
    ClassBody: ({ body }) => allow(body),
    ObjectExpression: ({ properties }) => allow(properties),
    VariableDeclaration: ({ declarations }) => allow(declarations.slice(1)),
    SequenceExpression: ({ expressions }) => allow(expressions.slice(1)),
  }).visit(parseSync(path, code).program);
  starts.sort((one, other) => other - one);

  const segmentsByLine = decode(mappings);
  const pieces: { text: string; segments: SourceMapSegment[] }[] = [];
  let lineStart = 0;
  for (const [row, line] of code.split('\n').entries()) {
    const cuts = [0];
    for (let next; (next = starts.at(-1)) !== undefined && next < lineStart + line.length; starts.pop())
      if (next - lineStart - (cuts.at(-1) ?? 0) >= LINE_CHARACTERS) cuts.push(next - lineStart);
    for (const [at, from] of cuts.entries()) {
      const to = cuts[at + 1] ?? Infinity;
      const segments = (segmentsByLine[row] ?? [])
        .filter(([column]) => from <= column && column < to)
        .map(([column, ...origin]) => [column - from, ...origin] as SourceMapSegment);
      pieces.push({ text: line.slice(from, to), segments });
    }
    lineStart += line.length + 1;
  }
  return {
    code: pieces.map(({ text }) => text).join('\n'),
    mappings: encode(pieces.map(({ segments }) => segments)),
  };
}

/** Makes ESM smaller: it is indented with tabs, and has no empty lines and no lines of comments. */
const compactEsm: Plugin = {
  name: 'compact-esm',
  setup(build) {
    build.onEnd(({ outputFiles = [] }) => {
      for (const map of outputFiles.filter(({ path }) => path.endsWith('.js.map'))) {
        const file = outputFiles.find(({ path }) => `${path}.map` === map.path);
        if (file === undefined) continue;
        const [before, after] = [file.text.split('\n'), compactLines(file.path, file.text)];
        const original = JSON.parse(map.text) as Mapped;
        const mappings = decode(original.mappings).flatMap((segments, at) => {
          const shift = (before[at]?.length ?? 0) - (after[at]?.length ?? 0);
          for (const segment of segments) segment[0] = Math.max(0, segment[0] - shift);
          return after[at] === undefined ? [] : [segments];
        });
        file.contents = Buffer.from(`${after.filter((line) => line !== undefined).join('\n')}\n`);
        map.contents = Buffer.from(JSON.stringify({ ...original, mappings: encode(mappings) }));
      }
    });
  },
};

/** A line that is left out becomes `undefined`. */
function compactLines(path: string, code: string): (string | undefined)[] {
  const { program, comments } = parseSync(path, code);
  // The others are annotations for bundlers, and the address of the map.
  const prose = comments.filter(({ type, value }) => value.startsWith(type === 'Block' ? '*' : ' '));
  const templates: { start: number; end: number }[] = [];
  new Visitor({ TemplateLiteral: (node) => void templates.push(node) }).visit(program);
  let next = 0;
  return code.split('\n').map((line) => {
    const [from, to, indent] = [next, next + line.length, line.length - line.trimStart().length];
    next = to + 1;
    if (templates.some(({ start, end }) => start < from && from < end)) return line;
    if (line === '' || prose.some(({ start, end }) => start <= from + indent && to <= end)) return undefined;
    return '\t'.repeat(indent / 2) + line.slice(indent);
  });
}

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
    // The maps name files and lines of `src` for stack traces. The sources themselves would make an install 60 % larger.
    options.sourcesContent = false;
  },
  sourcemap: true,
  esbuildPlugins: [splitCommonJs, compactCommonJs, compactEsm, lineMaps],
  // The declarations in `dist` are those of scripts/declarations.mjs.
  clean: ['!**/*.d.{ts,cts}'],
  removeNodeProtocol: false,
});
