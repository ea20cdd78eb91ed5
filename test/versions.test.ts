// The ranges between our packages decide what a change releases. `npm run check:registry` rehearses such releases.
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

it('quorate pins its packages, and all others accept later versions of each other', () => {
  for (const { name, dependencies = {}, peerDependencies = {} } of published) {
    for (const { name: used, version } of published) {
      const where = `${used} in ${name}`;
      if (used in dependencies)
        expect(dependencies[used], where).toBe(name === 'quorate' ? version : `^${version}`);
      // A peer gets its range with its first version.
      if (used in peerDependencies && version !== '0.0.0')
        expect(peerDependencies[used], where).toBe(`^${version}`);
    }
  }
});

it('the instrumentation reports the version of its package', () => {
  const { instrumentationName, instrumentationVersion } = new QuorateInstrumentation({ enabled: false });
  expect(instrumentationVersion).toBe(published.find(({ name }) => name === instrumentationName)?.version);
});
