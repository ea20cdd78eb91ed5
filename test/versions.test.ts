// The ranges between our packages decide what a change releases. `npm run test:installs -- registry` rehearses such releases.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { QuorateInstrumentation } from '@quorate/opentelemetry';
import semver from 'semver';
import { expect, it } from 'vitest';

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly private?: boolean;
  readonly dependencies?: Record<string, string>;
  readonly peerDependencies?: Record<string, string>;
}

const packages = join(import.meta.dirname, '../packages');
const published = readdirSync(packages)
  .map((folder) => JSON.parse(readFileSync(join(packages, folder, 'package.json'), 'utf8')) as Manifest)
  .filter((one) => one.private !== true);

it('quorate pins its packages, and all others accept later versions of each other', () => {
  for (const { name, dependencies = {}, peerDependencies = {} } of published) {
    for (const { name: used, version } of published) {
      const where = `${used} in ${name}`;
      // A peer gets its range with its first version.
      const range = dependencies[used] ?? (version === '0.0.0' ? undefined : peerDependencies[used]);
      if (range === undefined) continue;
      // A package that is not released again keeps its range, which may therefore begin below the version.
      const expected = name === 'quorate' && used in dependencies ? version : `^${semver.minVersion(range)}`;
      expect(range, where).toBe(expected);
      expect(semver.satisfies(version, range), where).toBe(true);
    }
  }
});

it('the instrumentation reports the version of its package', () => {
  const { instrumentationName, instrumentationVersion } = new QuorateInstrumentation({ enabled: false });
  expect(instrumentationVersion).toBe(published.find(({ name }) => name === instrumentationName)?.version);
});
