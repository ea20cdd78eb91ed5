// Completes what `changeset version` wrote, as a step of `npm run release:version`.
//
// - Every range between published packages starts at the current version, which the tests ran with. Changesets raises only the
//   ranges of packages that are released together. A raised range releases nothing: it goes out with its package's next version.
// - Every manifest gets the repository's address, from which a registry resolves the relative links of a README.
// - The instrumentation for OpenTelemetry gets the version of its package.
import { readFileSync, writeFileSync } from 'node:fs';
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
  for (const field of ['dependencies', 'peerDependencies']) {
    const prefix = name === 'quorate' && field === 'dependencies' ? '' : '^';
    for (const used of Object.keys(manifest[field] ?? {}))
      if (versions.has(used)) manifest[field][used] = prefix + versions.get(used);
  }
  writeFileSync(join(root, 'packages', name, 'package.json'), `${JSON.stringify(manifest, undefined, 2)}\n`);
}

const instrumentation = join(root, 'packages/opentelemetry/src/instrumentation.ts');
writeFileSync(
  instrumentation,
  readFileSync(instrumentation, 'utf8').replace(
    /(?<=const VERSION = ')[^']+/,
    manifestOf('opentelemetry').version,
  ),
);
