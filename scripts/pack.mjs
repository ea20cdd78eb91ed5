// Makes tarballs for use without a registry.
//
//   npm run pack                 quorate-<version>.tgz, with all of our packages inside
//   npm run pack -- --single     one tarball for each of the small packages, and the overrides that lead pnpm to them
//   npm run pack -- --to DIR     into another folder than the current one
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { build, bundleInto } from './bundle.mjs';
import { packed, published, run } from './packed.mjs';

const { values } = parseArgs({ options: { single: { type: 'boolean' }, to: { type: 'string', default: '.' } } });
const destination = resolve(process.env.INIT_CWD ?? '.', values.to);
mkdirSync(destination, { recursive: true });
build();
await (values.single ? packSingles() : packBundle());

async function packBundle() {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-bundle-'));
  try {
    bundleInto(folder);
    const { stdout } = await run('npm', ['pack', '--silent', '--pack-destination', destination], { cwd: folder });
    console.log(join(destination, stdout.trim()));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

async function packSingles() {
  const tarballs = await packed(published().filter((name) => name !== 'quorate'), destination);
  const overrides = tarballs.map(({ name, filename }) => `  '${name}': ${JSON.stringify(`file:${join(destination, filename)}`)}\n`);
  writeFileSync(join(destination, 'pnpm-overrides.yaml'), `overrides:\n${overrides.join('')}`);
  for (const { filename } of tarballs) console.log(join(destination, filename));
}
