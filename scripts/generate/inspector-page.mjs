// Bundles the inspector's page with its libraries, so that it needs neither a CDN, nor dependencies, nor a build before a test.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildSync } from 'esbuild';

const root = join(import.meta.dirname, '../..');
const page = join(root, 'packages/inspector/page');
const licence = (name) =>
  `/*! ${name}\n${readFileSync(join(root, 'node_modules', name, 'LICENSE'), 'utf8')}*/\n`;

function bundle(entry) {
  const options = {
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2022',
    write: false,
    absWorkingDir: page,
  };
  return buildSync({ ...options, entryPoints: [entry] }).outputFiles[0].text;
}

/** The text of packages/inspector/src/web.gen.ts. */
export function inspectorPage() {
  const files = {
    'index.html': readFileSync(join(page, 'index.html'), 'utf8'),
    'page.css': licence('uplot') + bundle('./styles/page.css'),
    'page.js': licence('preact') + licence('uplot') + bundle('./main.tsx'),
  };
  return `// Written by \`npm run generate\` from ../page/. Edit those files.\nexport const web: Readonly<Record<string, string>> = ${JSON.stringify(files, null, 2)};\n`;
}
