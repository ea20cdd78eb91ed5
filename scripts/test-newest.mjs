// Runs the integration tests on conda-forge's PostgreSQL 18, MySQL 9, Valkey 9 and RabbitMQ 4, whatever this machine has.
// Arguments go to vitest: `npm run test:newest -- packages/sql`.
import { spawnSync } from 'node:child_process';

if (spawnSync('micromamba', ['--version']).status !== 0) {
  console.error('These servers come from conda-forge: install micromamba, and put it on the PATH.');
  process.exit(1);
}

const env = { ...process.env, QUORATE_NEWEST: 'postgres,mysql,redis,rabbitmq' };
for (const address of ['DATABASE_URL', 'MYSQL_URL', 'REDIS_URL', 'AMQP_URL'])
  Reflect.deleteProperty(env, address);
// Galera is MariaDB's.
const chosen = ['--project', 'integration', '--exclude', '**/*galera*', ...process.argv.slice(2)];
const { status } = spawnSync(process.execPath, ['node_modules/vitest/vitest.mjs', 'run', ...chosen], {
  stdio: 'inherit',
  env,
});
process.exitCode = status ?? 1;
