// Makes tarballs for use without a registry.
//
//   npm run pack                 quorate-<version>.tgz, with all of our packages inside
//   npm run pack -- --single     one tarball for each of the small packages
//   npm run pack -- --to DIR     into another folder than the current one
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { build, bundleInto, singleInto } from './bundle.mjs';
import { published, run } from './packed.mjs';

const { values } = parseArgs({
  options: { single: { type: 'boolean' }, to: { type: 'string', default: '.' } },
});
const destination = resolve(process.env.INIT_CWD ?? '.', values.to);
mkdirSync(destination, { recursive: true });
build();

const work = mkdtempSync(join(tmpdir(), 'quorate-pack-'));
try {
  const names = published().filter((name) => (values.single ? name !== 'quorate' : name === 'quorate'));
  for (const name of names) {
    if (values.single) singleInto(name, join(work, name));
    else bundleInto(join(work, name));
  }
  const folders = names.map((name) => `./${name}`);
  const { stdout } = await run(
    'npm',
    ['pack', '--loglevel=error', '--pack-destination', destination, ...folders],
    { cwd: work },
  );
  for (const file of stdout.trim().split('\n')) console.log(join(destination, file));
} finally {
  rmSync(work, { recursive: true });
}
