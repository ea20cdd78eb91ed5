// Three workers, here in one process, do twelve tasks in order: npm start -- --backend redis
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { createLocks } from '@quorate/distributed-lock';
import { createMemoryNetwork } from '@quorate/transport';
import { backends } from './backends.ts';
import { FencedRow, SqlRow, TaskStore } from './store.ts';
import { doNextTask } from './worker.ts';

const VARIABLES = { postgres: 'DATABASE_URL', mysql: 'MYSQL_URL', redis: 'REDIS_URL', etcd: 'ETCD_URL' };

const name = parseArgs({ options: { backend: { type: 'string', default: 'raft' } } }).values.backend;
const backend = backends[name];
if (backend === undefined) {
  console.error(`--backend is one of ${Object.keys(backends).join(', ')}, not ${name}`);
  process.exit(2);
}
const { service, servers = 1 } = backend;
const urls = (service && process.env[VARIABLES[service]]?.split(',').filter(Boolean)) ?? [];
if (service !== undefined && urls.length < servers) {
  const addresses = servers === 1 ? 'its address' : `${servers} addresses with commas between them`;
  console.error(`Start ${service}, and set ${VARIABLES[service]} to ${addresses}.`);
  process.exit(2);
}

const voters = ['w1', 'w2', 'w3'];
const network = createMemoryNetwork();
const directory = mkdtempSync(join(tmpdir(), 'task-queue-'));
process.once('exit', () => rmSync(directory, { recursive: true }));
const store = new TaskStore(12, (await backend.row?.(urls)) ?? new FencedRow());

await Promise.all(
  voters.map(async (id) => {
    const locks = createLocks(await backend.connect({ urls, directory, voters, link: network.link(id) }), {
      client: id,
    });
    while (await doNextTask(locks, 'task-queue', (question) => store.answer(id, question)));
    await locks.close();
  }),
);
for (const { task, worker, fence } of store.done)
  console.log(`task ${task}: done by ${worker}, fence ${fence ?? 'none'}`);

if (store.row instanceof SqlRow) await store.row.drop();
process.exit();
