// The table in docs/upgrading.md that has the version of each package in each release of `quorate`.
// api/versions.json holds those versions, and `npm run release:version` adds the next release to it.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { manifestOf, published, root } from '../packed.mjs';
import { writeTable } from './readme-table.mjs';

const RECORD = join(root, 'api/versions.json');
const readRecord = () => JSON.parse(readFileSync(RECORD, 'utf8'));
const smallPackages = () =>
  published()
    .filter((name) => name !== 'quorate')
    .map(manifestOf);

/** Records the versions in the manifests under that of `quorate`. */
export function recordVersions() {
  const versions = Object.fromEntries(smallPackages().map(({ name, version }) => [name, version]));
  const record = { ...readRecord(), [manifestOf('quorate').version]: versions };
  writeFileSync(RECORD, `${JSON.stringify(record, undefined, 2)}\n`);
}

export async function writeVersionsTable() {
  const record = readRecord();
  const { version } = manifestOf('quorate');
  if (record[version] === undefined)
    throw new Error(
      `api/versions.json lacks ${version}: change versions only with \`npm run release:version\``,
    );

  const releases = Object.keys(record);
  await writeTable(
    join(root, 'docs/upgrading.md'),
    'versions',
    ['`quorate`', ...releases],
    smallPackages().map(({ name }) => [`\`${name}\``, ...releases.map((one) => record[one][name] ?? 'none')]),
  );
}
