// Uses the peers of which the suite runs only one major version.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import Database from 'better-sqlite3';
import Redis from 'ioredis';
import { defineSaga, quorate } from 'quorate';
import { main } from 'quorate/cli';
import { serviceInterceptor } from 'quorate/config-and-naming/undici';
import { memoryBackend } from 'quorate/distributed-lock/memory';
import { redisStore } from 'quorate/replication-adapters/redis';
import { randomId, systemRuntime } from 'quorate/runtime';
import { Agent, fetch } from 'undici';

const handled = [];
const order = defineSaga('order', (s, id) =>
  s.step('announce', {
    run: () => q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'ordered', payload: id })),
  }),
);
const q = await quorate({
  db: new Database(':memory:'),
  lockBackend: memoryBackend(),
  start: false,
  sagas: [order],
  events: { ordered: ({ payload }) => handled.push(payload) },
});
await q.coordinator.begin(order, { input: 7 });
await q.drain();
await q.close();
assert.deepEqual(handled, [7]);
console.log('ok    better-sqlite3 runs a saga and its event');

const redis = new Redis(process.env.REDIS_URL, { socketTimeout: 5_000 });
const store = redisStore(redis, { name: randomId(systemRuntime) });
const entry = { seq: 1, epoch: 1, atMs: 2 ** 40, hash: 'ab', key: 'ü', value: Buffer.from([0, 255]) };
await store.load();
await store.append({ epoch: 1, notes: '' }, 0, [entry]);
for (const found of [await store.get('ü'), (await store.read(0, 1_000))[0], (await store.load()).last])
  assert.deepEqual({ ...found, value: Buffer.from(found.value) }, entry);
await redis.quit();
console.log('ok    ioredis keeps the store of a replica');

// These commands import the client themselves.
async function command(...args) {
  const lines = [];
  const write = (line) => lines.push(line);
  await main(args, { output: { out: write, error: write } });
  return lines.join('\n');
}
const doctor = ['doctor', '--database', process.env.DATABASE_URL, '--redis', process.env.REDIS_URL];
assert.match(await command(...doctor), /this Redis is a primary/);
assert.match(
  await command('replica', 'status', '--database', process.env.REDIS_URL, '--name', 'none'),
  /the name of a store in this database/,
);
console.log('ok    ioredis serves quorate doctor and quorate replica');

const server = createServer((request, response) => response.end(request.url)).listen(0, '127.0.0.1');
await once(server, 'listening');
let releases = 0;
const instance = { address: `http://127.0.0.1:${server.address().port}/v1` };
const dispatcher = new Agent().compose(
  serviceInterceptor({ acquire: () => ({ instance, release: () => releases++ }) }),
);
// The interceptor adds the instance's path.
assert.equal(await (await fetch(new URL('/items', instance.address), { dispatcher })).text(), '/v1/items');
assert.equal(releases, 1);
await dispatcher.close();
server.close();
console.log('ok    undici calls the instance of a service');
