// Runs the broker kit, the fault cases, the silence matrix and event-sync on Kafka itself, with all three clients:
// `npm run test:kafka [-- arguments of vitest]`.
// Two clients are not in this workspace: `@platformatic/kafka` needs Node 22, and Confluent's downloads or compiles a native module.
// `KAFKA_CLIENTS` names a folder that has them already, and `KAFKA_VARIANT` is a pattern of the clients and protocols to run.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const dependencies = { '@platformatic/kafka': '2.15.0', '@confluentinc/kafka-javascript': '1.11.1' };

if (Number.parseInt(process.versions.node) < 22)
  throw new Error('@platformatic/kafka needs Node 22 or newer');
const given = process.env.KAFKA_CLIENTS;
const folder = given ?? mkdtempSync(join(tmpdir(), 'quorate-kafka-'));
try {
  if (given === undefined) {
    const allowScripts = { '@confluentinc/kafka-javascript': true };
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ dependencies, allowScripts }));
    execFileSync('npm', ['install', '--ignore-scripts=false', '--loglevel=error'], {
      cwd: folder,
      stdio: 'inherit',
    });
  }
  const wanted = process.argv.length > 2 ? process.argv.slice(2) : ['test/clusters/kafka-'];
  execFileSync(process.execPath, ['node_modules/vitest/vitest.mjs', 'run', '--maxWorkers=1', ...wanted], {
    cwd: join(import.meta.dirname, '..'),
    // Confluent's clients wait for the server on threads of the pool.
    env: {
      ...process.env,
      KAFKA_CLIENTS: folder,
      UV_THREADPOOL_SIZE: '128',
      KAFKAJS_NO_PARTITIONER_WARNING: '1',
    },
    stdio: 'inherit',
  });
} finally {
  if (given === undefined) rmSync(folder, { recursive: true, force: true });
}
