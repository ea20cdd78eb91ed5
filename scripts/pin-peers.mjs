// Gives ranges to our own optional peers, as the first step of `npm run release:version`. Until a package has a version their
// range is "*": npm takes an optional peer that no registry has for a wrong version, so tarballs would end in ERESOLVE.
// It also copies the repository's address from the root manifest, from which a registry resolves the relative links of a README.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { manifestOf, published, root } from './packed.mjs';

const { repository } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const versions = new Map(
  published()
    .map(manifestOf)
    .map(({ name, version }) => [name, version]),
);

for (const name of published()) {
  const manifest = manifestOf(name);
  manifest.repository = { type: 'git', url: `git+${repository}.git`, directory: `packages/${name}` };
  const folder = join(root, 'packages', name);
  const source = readdirSync(join(folder, 'src'), { recursive: true })
    .filter((file) => file.endsWith('.ts'))
    .map((file) => readFileSync(join(folder, 'src', file), 'utf8'))
    .join('\n');
  for (const [peer, range] of Object.entries(manifest.peerDependencies ?? {})) {
    if (range !== '*' || !versions.has(peer)) continue;
    manifest.peerDependencies[peer] =
      `${source.includes(`'${peer}/internal`) ? '' : '^'}${versions.get(peer)}`;
  }
  writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, undefined, 2)}\n`);
}
