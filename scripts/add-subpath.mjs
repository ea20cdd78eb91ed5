// Publishes packages/<name>/src/<subpath>.ts as @quorate/<name>/<subpath>: `node scripts/add-subpath.mjs <name> <subpath> [source]`.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const [name, subpath, source = subpath] = process.argv.slice(2);
if (!name || !/^(internal\/)?[a-z][a-z0-9-]*$/.test(subpath ?? '')) {
  console.error('usage: node scripts/add-subpath.mjs <package> <subpath> [source below src, without .ts]');
  process.exit(2);
}
const file = join(import.meta.dirname, '..', 'packages', name, 'package.json');
const manifest = JSON.parse(readFileSync(file, 'utf8'));
const { './package.json': self, ...exports } = manifest.exports;
exports[`./${subpath}`] = {
  '@quorate/source': `./src/${source}.ts`,
  types: `./dist/${source}.d.ts`,
  default: `./dist/${source}.js`,
};
manifest.exports = { ...exports, './package.json': self };
writeFileSync(file, `${JSON.stringify(manifest, null, 2)}\n`);
console.log(`@quorate/${name}/${subpath} is published from src/${source}.ts`);
