// Runs `changeset version` and completes what it wrote, for `npm run release:version`.
//
// - The instrumentation for OpenTelemetry gets the version of its package.
// - Each new version in a changelog gets today's date, and that of `quorate` gets the entries of all packages.
// - A new version of `quorate` is recorded with the versions of all packages, and gets its column in docs/upgrading.md.
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { withDate, withEntriesOf } from './changelogs.mjs';
import { recordVersions, writeVersionsTable } from './generate/package-versions.mjs';
import { manifestOf, published, root } from './packed.mjs';

const before = new Map(published().map((name) => [name, manifestOf(name).version]));
const changeset = createRequire(import.meta.url).resolve('@changesets/cli/bin.js');
execFileSync(process.execPath, [changeset, 'version'], { cwd: root, stdio: 'inherit' });

const today = new Intl.DateTimeFormat('sv', { timeZone: 'UTC' }).format();
const released = published().filter((name) => manifestOf(name).version !== before.get(name));
const changelogOf = (name) => join(root, 'packages', name, 'CHANGELOG.md');
const others = released
  .filter((name) => name !== 'quorate')
  .map((name) => readFileSync(changelogOf(name), 'utf8'));
for (const name of released) {
  const dated = withDate(readFileSync(changelogOf(name), 'utf8'), today);
  writeFileSync(changelogOf(name), name === 'quorate' ? withEntriesOf(dated, others) : dated);
}

const instrumentation = join(root, 'packages/opentelemetry/src/instrumentation.ts');
writeFileSync(
  instrumentation,
  readFileSync(instrumentation, 'utf8').replace(
    /(?<=const VERSION = ')[^']+/,
    manifestOf('opentelemetry').version,
  ),
);

if (released.includes('quorate')) recordVersions();
await writeVersionsTable();
