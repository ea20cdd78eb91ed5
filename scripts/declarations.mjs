// Writes the declarations of all published packages into their `dist`, for ESM and for CommonJS, from one run of the native
// compiler. Turbo runs it before tsup makes the JavaScript. Only files that an entry point reaches are kept.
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
  execFileSync(process.execPath, [compiler, '-p', 'tsconfig.declarations.json', '--outDir', emitted], {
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
  const { exports, imports } = manifestOf(name);
  // A set visits what is added to it on the way. Subpaths behind a pattern are built by their package.
  const modules = new Set(
    sourcesOf([exports, imports ?? {}])
      .filter((path) => !path.includes('*'))
      .map((path) => path.slice('./src/'.length, -'.ts'.length)),
  );
  for (const module of modules) {
    const text = readFileSync(join(emitted, name, 'src', `${module}.d.ts`), 'utf8');
    const relative = ts.preProcessFile(text).importedFiles.filter(({ fileName }) => fileName.startsWith('.'));
    let commonJs = text;
    for (const { fileName, pos } of relative.sort((a, b) => b.pos - a.pos)) {
      const path = fileName.replace(/\.[jt]s$/, '');
      const target = posix.join(posix.dirname(module), path);
      if (target.startsWith('..')) {
        throw new Error(
          `packages/${name}/src/${module}.ts: a type is inferred from ${fileName}, outside the package; annotate it`,
        );
      }
      modules.add(target);
      commonJs = commonJs.slice(0, pos) + commonJs.slice(pos).replace(fileName, `${path}.cjs`);
    }
    mkdirSync(dirname(join(dist, module)), { recursive: true });
    writeFileSync(join(dist, `${module}.d.ts`), text);
    writeFileSync(join(dist, `${module}.d.cts`), commonJs);
  }
}

/** The source files that a map of exports or imports names. */
function sourcesOf(map) {
  if (typeof map === 'string') return [];
  return map['@quorate/source'] ?? Object.values(map).flatMap(sourcesOf);
}
