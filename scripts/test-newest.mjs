// Runs the integration tests on conda-forge's PostgreSQL 18, MySQL 9, Valkey 9 and RabbitMQ 4, whatever this machine has:
// `npm run test:newest -- [--server NAME] [arguments of vitest]`.
// `--server mysql` takes only that server from there, and runs only the files that name it. `MYSQLD` names another build of MySQL.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Each server with the variable that would point the tests to another one. */
const ADDRESSES = { postgres: 'DATABASE_URL', mysql: 'MYSQL_URL', redis: 'REDIS_URL', rabbitmq: 'AMQP_URL' };

const args = process.argv.slice(2);
const isOne = args[0] === '--server';
const servers = isOne ? [args.splice(0, 2)[1]] : Object.keys(ADDRESSES);
if (!Object.hasOwn(ADDRESSES, servers[0]))
  refuse(`--server takes one of ${Object.keys(ADDRESSES).join(', ')}; got ${servers[0]}`);

const fetched = servers.filter((name) => name !== 'mysql' || !process.env.MYSQLD);
if (fetched.length > 0 && spawnSync('micromamba', ['--version']).status !== 0)
  refuse('These servers come from conda-forge: install micromamba, and put it on the PATH.');

const env = { ...process.env, QUORATE_NEWEST: fetched.join() };
for (const name of servers) Reflect.deleteProperty(env, ADDRESSES[name]);
const hasFiles = args[0]?.startsWith('-') === false;
const files = isOne && !hasFiles ? filesNaming(servers[0]) : [];
// Galera is MariaDB's.
const chosen = ['--project', 'integration', '--exclude', '**/*galera*', ...files, ...args];
const { status } = spawnSync(process.execPath, ['node_modules/vitest/vitest.mjs', 'run', ...chosen], {
  stdio: 'inherit',
  env,
});
process.exitCode = status ?? 1;

/** The package of the servers is left out, because its tests choose their servers themselves. */
function filesNaming(server) {
  return readdirSync('packages')
    .filter((name) => name !== 'testing')
    .map((name) => join('packages', name, 'test', 'integration'))
    .filter(existsSync)
    .flatMap((place) => readdirSync(place, { recursive: true }).map((name) => join(place, name)))
    .filter((path) => path.endsWith('.test.ts') && readFileSync(path, 'utf8').includes(`'${server}'`));
}

function refuse(problem) {
  console.error(problem);
  process.exit(2);
}
