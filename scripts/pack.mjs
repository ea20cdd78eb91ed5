// Makes tarballs for use without a registry, and prints their paths last.
//
//   npm run pack                 quorate-<version>.tgz, with all of our packages inside
//   npm run pack -- --single     one tarball for each of the small packages
//   npm run pack -- --to DIR     into another folder than the current one
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { build, pack } from './bundle.mjs';
import { published } from './packed.mjs';

const { values } = parseArgs({
  options: { single: { type: 'boolean' }, to: { type: 'string', default: '.' } },
});
const destination = resolve(process.env.INIT_CWD ?? '.', values.to);
const names = published().filter((name) => (values.single ? name !== 'quorate' : name === 'quorate'));
build();
for (const path of await pack(names, destination)) console.log(path);
