// How long it takes from a publish until every watcher has seen it, beside three members of etcd, and lookups in memory.
//  `npm run bench -w @quorate/config-and-naming`. All nodes sync to disk and talk over TCP on this machine.
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect, constants } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Backend, openConfig, openNaming } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { ConfigMachine, logBackend } from '@quorate/config-and-naming/replicated-log';
import { createFileLog } from '@quorate/durable-log/file';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { systemRuntime } from '@quorate/runtime';
import {
  connectEtcd,
  endProcesses,
  etcdIsThere,
  freePorts,
  median,
  readable,
  reportTable,
  startEtcdCluster,
} from '@quorate/testing/bench';
import { createTransport } from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';

const WATCHERS = [1, 100, 1_000];
const ROUNDS = 200;
const KEY = 'k';

/** Somebody who publishes, and watchers that call back for each change. */
interface Contender {
  publish(value: string): Promise<unknown>;
  watch(seen: () => void): Promise<void>;
}

const folder = await mkdtemp(join(tmpdir(), 'config-bench-'));

async function quorate(): Promise<Contender> {
  const voters = ['a', 'b', 'c'];
  const ports = await freePorts(voters.length);
  const peers = Object.fromEntries(voters.map((id, at) => [id, `127.0.0.1:${String(ports[at])}`]));
  const backends = await Promise.all(
    voters.map(async (id, at): Promise<Backend> => {
      const link = createTcpLink({
        self: id,
        clusterId: 'bench',
        auth: { secret: 'only for this benchmark, 32 bytes' },
        listen: { port: ports[at] ?? 0 },
        peers,
      });
      const transport = createTransport(link);
      const machine = new ConfigMachine();
      const log = await startNode({
        core: (recovered, seed) => createRaft({ id, seed, recovered, membership: { voters, learners: [] } }),
        codec: raftCodec({ group: 'config' }),
        transport,
        storage: createFileLog({ directory: join(folder, id) }),
        stateMachine: machine,
      });
      await transport.start();
      return logBackend({ log, machine });
    }),
  );
  const [first = memoryBackend()] = backends;
  let watchers = 0;
  return {
    publish: (value) => first.publish([{ key: KEY, value }]),
    async watch(seen) {
      const backend = backends[watchers++ % backends.length] ?? first;
      const { revision } = await backend.get(KEY);
      void (async () => {
        for await (const { type } of backend.watch(KEY, revision)) if (type === 'change') seen();
      })();
    },
  };
}

/** Watches by hand-written gRPC, each a stream of one session: less work on this side than any client does. */
async function etcd(): Promise<Contender> {
  const { port } = await startEtcdCluster(folder);
  const put = await connectEtcd(port);
  const session = connect(`http://127.0.0.1:${String(port)}`);
  await once(session, 'connect');
  // The servers are killed at the end, with the watches still open.
  session.on('error', () => undefined);
  // `WatchRequest { WatchCreateRequest create_request = 1 { bytes key = 1 } }`
  const create = Buffer.from([0, 0, 0, 0, 5, 0x0a, 3, 0x0a, 1, KEY.charCodeAt(0)]);
  return {
    publish: (value) => put(KEY, Buffer.from(value)),
    async watch(seen) {
      const stream = session.request({
        [constants.HTTP2_HEADER_METHOD]: 'POST',
        [constants.HTTP2_HEADER_PATH]: '/etcdserverpb.Watch/Watch',
        [constants.HTTP2_HEADER_CONTENT_TYPE]: 'application/grpc',
        [constants.HTTP2_HEADER_TE]: 'trailers',
      });
      stream.write(create);
      await once(stream, 'data'); // it says that the watch was created
      stream.on('data', seen).on('error', () => undefined);
    },
  };
}

const contenders = { quorate: await quorate(), ...(etcdIsThere() && { etcd: await etcd() }) };
const seen = Object.fromEntries(Object.keys(contenders).map((name) => [name, 0]));
let watching = 0;
const latencies: Record<string, Record<string, string>> = {};
for (const watchers of WATCHERS) {
  for (; watching < watchers; watching++)
    for (const [name, contender] of Object.entries(contenders))
      await contender.watch(() => (seen[name] = (seen[name] ?? 0) + 1));
  const times = Object.fromEntries(Object.keys(contenders).map((name) => [name, [] as number[]]));
  for (let round = 0; round < ROUNDS; round++)
    for (const [name, contender] of Object.entries(contenders)) {
      seen[name] = 0;
      const began = systemRuntime.monotonic();
      await contender.publish(String(round));
      while ((seen[name] ?? 0) < watchers) await new Promise(setImmediate);
      times[name]?.push(systemRuntime.monotonic() - began);
    }
  const [own = 0, other] = Object.values(times).map(median);
  latencies[`seen by ${String(watchers)}`] = {
    'quorate ms': own.toFixed(2),
    ...(other !== undefined && { 'etcd ms': other.toFixed(2), 'etcd ÷ quorate': (other / own).toFixed(2) }),
  };
}
reportTable('From a publish to its watchers', latencies);

const backend = memoryBackend();
const schemas = { limit: { '~standard': { validate: (value: unknown) => ({ value }) } } };
const config = await openConfig({ backend, namespace: 'shop', schemas, defaults: { limit: 1 } });
const naming = await openNaming({ backend });
for (let count = 0; count < 10; count++) await naming.register('stock', { address: String(count) });
const subjects = {
  'config.get': () => config.get('limit'),
  'naming.lookup': () => naming.lookup('stock'),
  'naming.pick': () => naming.pick('stock'),
};
const reads: Record<string, Record<string, string>> = {};
for (const [name, call] of Object.entries(subjects)) {
  const rates = Array.from({ length: 7 }, () => {
    const began = systemRuntime.monotonic();
    for (let count = 0; count < 1_000_000; count++)
      if (call() === undefined) throw new Error(`${name} found nothing`);
    return 1_000_000 / ((systemRuntime.monotonic() - began) / 1_000);
  });
  reads[name] = { 'per second': readable(median(rates)) };
}
reportTable('Reads', reads);

await endProcesses();
await rm(folder, { recursive: true, force: true });
process.exit();
