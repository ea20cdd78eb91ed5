// Runs the tests of the Kafka broker with the two clients that this workspace cannot install: `@platformatic/kafka` needs
// Node 22, and Confluent's client downloads or compiles a native module. `npm run test:kafka-clients [platformatic|confluent]`
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const PACKAGES = {
  platformatic: { '@platformatic/kafka': '2.15.0', node: '24.9.0' },
  confluent: { '@confluentinc/kafka-javascript': '1.11.1' },
};

for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(PACKAGES)) {
  const dependencies = PACKAGES[name];
  if (dependencies === undefined) throw new Error(`${name} is none of ${Object.keys(PACKAGES).join(', ')}`);
  const folder = mkdtempSync(join(tmpdir(), 'quorate-kafka-'));
  try {
    const allowScripts = Object.fromEntries(Object.keys(dependencies).map((one) => [one, true]));
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ dependencies, allowScripts }));
    execFileSync('npm', ['install', '--no-engine-strict', '--ignore-scripts=false', '--loglevel=error'], {
      cwd: folder,
      stdio: 'inherit',
    });
    const node = 'node' in dependencies ? join(folder, 'node_modules/.bin/node') : process.execPath;
    execFileSync(node, ['node_modules/vitest/vitest.mjs', 'run', 'integration/kafka'], {
      cwd: join(import.meta.dirname, '..'),
      env: { ...process.env, KAFKA_CLIENT: name, KAFKA_CLIENT_FOLDER: folder },
      stdio: 'inherit',
    });
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
