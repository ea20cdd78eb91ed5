// Counts what two nodes exchange to repair ten differences among a million equal keys. The machine does not matter.
import { memoryStore, replicate } from '@quorate/replication-adapters';
import { ByteReader } from '@quorate/runtime/bytes';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { encodeVersions, NO_VERSIONS } from '../src/core/versions.js';
import { EPOCH, nameDisk } from '../src/log/disk.js';
import { ReplicaLog } from '../src/log/replica-log.js';

const KEYS = 1_000_000;
const runtime = createVirtualRuntime();
const network = createMemoryNetwork({ runtime });
const count = { requests: 0, bytes: 0, 'keys compared': 0, 'keys read': 0 };
let counting = false;

const value = encodeVersions(
  NO_VERSIONS.write(NO_VERSIONS.context, { atMs: 0, logical: 0, value: Buffer.from('0') }, 'earlier'),
);

async function start(self: string) {
  const store = memoryStore();
  const log = await ReplicaLog.open(store, 'quorum/default');
  await nameDisk(log, self, runtime);
  await log.extend(
    EPOCH,
    Array.from({ length: KEYS }, (_, n) => ({ atMs: 0, key: `key ${String(n)}`, value })),
    { compacted: KEYS },
  );
  const transport = createTransport(network.link(self), { runtime });
  const request = transport.request.bind(transport);
  transport.request = async (to, channel, body, options) => {
    const answer = await request(to, channel, body, options);
    if (!counting) return answer;
    count.requests++;
    count.bytes += body.length + answer.length;
    if (channel.endsWith('/part')) count['keys read']++;
    if (!channel.endsWith('/leaf')) return answer;
    for (const leaf = new ByteReader(answer); leaf.remaining > 0; count['keys compared']++) {
      leaf.string(); // the key
      leaf.string(); // its hash
    }
    return answer;
  };
  return replicate<number>({ mode: 'multi-primary', members: ['a', 'b'], store, transport });
}

const [a, b] = await Promise.all([start('a'), start('b')]);
await runtime.advance(1);
const changed = Array.from({ length: 10 }, (_, n) => `key ${String((n * KEYS) / 10)}`);
network.sever('a', 'b');
for (const key of changed) await a.write(key, 1);
await runtime.advance(1);
network.restore('a', 'b');
counting = true;
for (const key of changed) while ((await b.read(key)).value !== 1) await runtime.advance(10);
console.table({ [`${String(changed.length)} differences in ${String(KEYS)} keys`]: count });
