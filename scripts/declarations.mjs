// Writes the declarations of all published packages into their `dist`, for ESM and for CommonJS, from one run of the native
// compiler. Turbo runs it before tsup makes the JavaScript. Only the modules that an entry point reaches are kept.
import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, posix } from 'node:path';
import ts from 'typescript';
import { manifestOf, published, root } from './packed.mjs';

const emitted = mkdtempSync(join(tmpdir(), 'quorate-declarations-'));
try {
  const compiler = join(root, 'node_modules/typescript7/bin/tsc');
  // Each further checker would work out the same types again.
  const flags = ['--checkers', '1', '-p', 'tsconfig.declarations.json', '--outDir', emitted];
  execFileSync(process.execPath, [compiler, ...flags], {
    cwd: root,
    stdio: 'inherit',
  });
  for (const name of published()) declare(name);
} finally {
  rmSync(emitted, { recursive: true, force: true });
}

function declare(name) {
  const dist = join(root, 'packages', name, 'dist');
  for (const file of existsSync(dist) ? readdirSync(dist, { recursive: true }) : []) {
    if (/\.d\.c?ts$/.test(file)) rmSync(join(dist, file));
  }
  const { exports, imports = {} } = manifestOf(name);
  // Subpaths behind a pattern are built by their package.
  const entries = sourcesOf([exports, imports])
    .filter((path) => !path.includes('*'))
    .map((path) => path.slice('./src/'.length, -'.ts'.length));
  const modules = new Map();
  const reach = (from, follows) => {
    // A set visits what is added to it on the way.
    const found = new Set(from);
    for (const module of found) {
      if (!modules.has(module)) modules.set(module, read(name, module, emittedText(name, module)));
      if (follows(module)) for (const next of modules.get(module).neighbours) found.add(next);
    }
    return [...found];
  };
  const all = () => true;
  const write = (file, text) => {
    mkdirSync(dirname(join(dist, file)), { recursive: true });
    writeFileSync(join(dist, file), text);
  };

  for (const module of reach(entries, all)) write(`${module}.d.cts`, modules.get(module).commonJs);
  // ESM shares the declarations of CommonJS, except on the way to a peer, whose own types may differ between the two.
  const leadsToPeer = (module) => reach([module], all).some((one) => modules.get(one).importsPeer);
  for (const module of reach(entries, leadsToPeer)) {
    const shared = `export * from './${posix.basename(module)}.cjs';\n`;
    write(`${module}.d.ts`, leadsToPeer(module) ? modules.get(module).text : shared);
  }
}

function emittedText(name, module) {
  const where = `packages/${name}/src/${module}.ts`;
  if (module.startsWith('..'))
    throw new Error(`a type of ${name} is inferred from ${where}, outside the package; annotate it`);
  const text = readFileSync(join(emitted, name, 'src', `${module}.d.ts`), 'utf8');
  if (/^export default /m.test(text)) throw new Error(`${where}: give the default export a name`);
  return text;
}

/** The declarations of one module for ESM and for CommonJS, and what they import. */
function read(name, module, text) {
  const { importedFiles } = ts.preProcessFile(text);
  const neighbours = [];
  let commonJs = text;
  for (const { fileName, pos } of importedFiles.toSorted((a, b) => b.pos - a.pos)) {
    if (!fileName.startsWith('.')) continue;
    const path = fileName.replace(/\.[jt]s$/, '');
    neighbours.push(posix.join(posix.dirname(module), path));
    commonJs = commonJs.slice(0, pos) + commonJs.slice(pos).replace(fileName, `${path}.cjs`);
  }
  const libraries = manifestOf(name).quorate?.libraries ?? [];
  const importsPeer = importedFiles.some(
    ({ fileName }) =>
      !/^(\.|#|node:|@quorate\/|quorate(\/|$))/.test(fileName) && !libraries.includes(fileName),
  );
  return { text, commonJs, neighbours, importsPeer };
}

/** The source files that a map of exports or imports names. */
function sourcesOf(map) {
  if (typeof map === 'string') return [];
  return map['@quorate/source'] ?? Object.values(map).flatMap(sourcesOf);
}
