// Counts what travels when a sixth node joins five, beside what the ring's plan asks for. The machine does not matter.
import { createRing, inRange, plan, type Ring } from '@quorate/hash-ring';
import { memoryStore, type ReplicaStore, replicate } from '@quorate/replication-adapters';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport } from '@quorate/transport';

const KEYS = Array.from({ length: 3_000 }, (_, n) => `key ${String(n)}`);
const members = ['a', 'b', 'c', 'd', 'e', 'f'];
const [before, after] = [createRing(members.slice(0, -1)), createRing(members)];
const runtime = createVirtualRuntime();
const stores = members.map((self) => ({ self, store: memoryStore() }));
const requests = new Map<string, number>();
const read = new Set<string>();
let written = 0;

function count(store: ReplicaStore): void {
  const [get, append] = [store.get.bind(store), store.append.bind(store)];
  store.get = (key) => {
    if (key !== '') read.add(key);
    return get(key);
  };
  store.append = (head, last, entries) => {
    written += entries.filter(({ value }) => value !== undefined).length;
    return append(head, last, entries);
  };
}

async function start(placement: Ring) {
  const network = createMemoryNetwork({ runtime, latencyMs: 1 });
  const nodes = await Promise.all(
    stores.map(({ self, store }) => {
      const transport = createTransport(network.link(self), { runtime });
      const request = transport.request.bind(transport);
      transport.request = (to, channel, ...rest) => {
        requests.set(channel, (requests.get(channel) ?? 0) + 1);
        return request(to, channel, ...rest);
      };
      return replicate<number>({ mode: 'quorum', n: 3, members, placement, store, transport });
    }),
  );
  await runtime.advance(10);
  return nodes;
}

const old = await start(before);
for (const keys = [...KEYS]; keys.length > 0;)
  await Promise.all([...keys.splice(0, 500).map(async (key) => old[0]?.write(key, 1)), runtime.advance(100)]);
await Promise.all(old.map((node) => node.close()));

requests.clear();
for (const { store } of stores) count(store);
const nodes = await start(after);
while (nodes.some((node) => node.status().moving > 0)) await runtime.advance(100);

const { moves } = plan(before, after, { replicas: 3 });
const planned = new Set(KEYS.filter((key) => moves.some((move) => inRange(move, after.token(key)))));
console.table({
  keys: KEYS.length,
  'copies in the plan': planned.size,
  'copies written': written,
  'keys read outside the plan': [...read].filter((key) => !planned.has(key)).length,
  ...Object.fromEntries(requests),
});
