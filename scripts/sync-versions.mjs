// Runs `changeset version` and completes what it wrote, for `npm run release:version`.
//
// - The published packages pin each other, because they share `/internal`, which may change in any release.
// - Every manifest gets the repository's address, from which a registry resolves the relative links of a README.
// - The instrumentation for OpenTelemetry gets the version of its package.
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { manifestOf, published, root } from './packed.mjs';

const { repository } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));

/** Writes each manifest, with `rangeOf(version)` for our own packages in `fields`. */
function writeManifests(fields, rangeOf) {
  const versions = new Map(
    published()
      .map(manifestOf)
      .map(({ name, version }) => [name, version]),
  );
  for (const name of published()) {
    const manifest = manifestOf(name);
    manifest.repository = { type: 'git', url: `git+${repository}.git`, directory: `packages/${name}` };
    for (const field of fields)
      for (const used of Object.keys(manifest[field] ?? {}))
        if (versions.has(used)) manifest[field][used] = rangeOf(versions.get(used));
    writeFileSync(
      join(root, 'packages', name, 'package.json'),
      `${JSON.stringify(manifest, undefined, 2)}\n`,
    );
  }
}

// Changesets makes a major release when a minor one leaves the range of a peer, so it must not see the pins of peers.
writeManifests(['peerDependencies'], () => '*');
try {
  const changeset = createRequire(import.meta.url).resolve('@changesets/cli/bin.js');
  execFileSync(process.execPath, [changeset, 'version'], { cwd: root, stdio: 'inherit' });
} finally {
  writeManifests(['dependencies', 'peerDependencies'], (version) => version);
}

const instrumentation = join(root, 'packages/opentelemetry/src/instrumentation.ts');
writeFileSync(
  instrumentation,
  readFileSync(instrumentation, 'utf8').replace(
    /(?<=const VERSION = ')[^']+/,
    manifestOf('opentelemetry').version,
  ),
);
