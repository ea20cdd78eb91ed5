// Fills a cache of three processes, adds a fourth, and moves only the keys that the new one takes over.
import { Cluster, REPLICAS } from './cluster.ts';
import { call } from './protocol.ts';
import { rebalance } from './rebalance.ts';

const nodes = ['cache-a', 'cache-b', 'cache-c'];
await using cluster = new Cluster();
await cluster.start(nodes);
let ring = await cluster.settled(nodes);

for (let user = 0; user < 500; user++) {
  const key = `user:${user}`;
  await cluster.put(ring.pick(key, REPLICAS), [{ key, value: `profile ${user}`, version: 1 }]);
}

await cluster.join('cache-d');
const after = await cluster.settled([...nodes, 'cache-d']);
const { copied } = await rebalance(cluster, { before: ring, after, switchClients: () => (ring = after) });
console.log(`cache-d joined, and took over ${copied} copies`);

for (const { id } of ring.nodes) console.log(`${id} has ${(await cluster.contents(id)).size} entries`);
for (const node of ring.pick('user:42', REPLICAS)) {
  const entry = await call(cluster.transport, node, 'get', { key: 'user:42' });
  console.log(`user:42 on ${node}: ${entry?.value ?? 'missing'}`);
}
