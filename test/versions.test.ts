// Our packages share `/internal`, so they are released together. `npm run test:installs -- registry` rehearses such releases.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { QuorateInstrumentation } from '@quorate/opentelemetry';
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

it('all packages have one version', () => {
  // A new package gets the version with its first release.
  const versions = published.map(({ version }) => version).filter((version) => version !== '0.0.0');
  expect([...new Set(versions)]).toHaveLength(1);
});

it('all packages pin each other, also as peers', () => {
  for (const { name, dependencies = {}, peerDependencies = {} } of published)
    for (const { name: used, version } of published)
      for (const range of [dependencies[used], peerDependencies[used]])
        if (range !== undefined) expect(range, `${used} in ${name}`).toBe(version);
});

it('the instrumentation reports the version of its package', () => {
  const { instrumentationName, instrumentationVersion } = new QuorateInstrumentation({ enabled: false });
  expect(instrumentationVersion).toBe(published.find(({ name }) => name === instrumentationName)?.version);
});
