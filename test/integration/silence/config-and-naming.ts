import { type Backend, openConfig, openNaming } from '@quorate/config-and-naming';
import { etcdBackend } from '@quorate/config-and-naming/etcd';
import { configSchema, postgresBackend } from '@quorate/config-and-naming/postgres';
import { redisBackend } from '@quorate/config-and-naming/redis';
import { ConfigMachine, logBackend } from '@quorate/config-and-naming/replicated-log';
import { createMemoryLog } from '@quorate/durable-log';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { retry, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { createTransport } from '@quorate/transport';
import { createTcpLink, type TcpLinkOptions } from '@quorate/transport/tcp';
import { Redis } from 'ioredis';
import { z } from 'zod';
import { etcdAt } from '../../silence/clients.js';
import type { Row, Site } from '../../silence/row.js';

const pollMs = 500;

/** The backends of the voters that the rows of a replicated log have started, by their address. */
const voters = new Map<string, Backend>();

/** A node of a log with one voter. The other node dials it. */
async function logNode(self: string, options: Partial<TcpLinkOptions>, defer: Site['defer']) {
  const auth = { secret: 'the key of this cluster, 32 bytes' };
  const link = createTcpLink({ self, clusterId: 'silence', auth, heartbeatMs: 1_000, ...options });
  const [transport, machine] = [createTransport(link), new ConfigMachine()];
  const membership = { voters: ['voter'], learners: ['learner'] };
  const log = await startNode({
    core: (recovered, seed) => createRaft({ id: self, membership, recovered, seed }),
    codec: raftCodec({ group: 'config' }),
    transport,
    storage: createMemoryLog(),
    stateMachine: machine,
    onError: () => undefined,
  });
  defer(() => log.close().then(() => transport.close({ drainMs: 0 })));
  await transport.start();
  return { link, backend: logBackend({ log, machine, confirmMs: pollMs }) };
}

async function startVoter(defer: Site['defer']): Promise<string> {
  const { link, backend } = await logNode('voter', { listen: { port: 0 } }, defer);
  const url = `tcp://127.0.0.1:${String(link.address()?.port)}`;
  voters.set(url, backend);
  return url;
}

/** Each makes a backend through the relay, and one on the server itself. */
const BACKENDS = {
  async 'replicated-log'({ url, directUrl, defer }: Site): Promise<Backend[]> {
    const { backend } = await logNode('learner', { peers: { voter: new URL(url).host } }, defer);
    const voter = voters.get(directUrl);
    if (voter === undefined) throw new Error(`no voter runs at ${directUrl}`);
    return [backend, voter];
  },
  async postgres({ db, directDb, timeoutMs }: Site): Promise<Backend[]> {
    await migrate(directDb(), configSchema);
    return [postgresBackend(db(), { timeoutMs, pollMs }), postgresBackend(directDb())];
  },
  redis: ({ url, directUrl, name, timeoutMs, defer }: Site): Backend[] =>
    [url, directUrl].map((address) => {
      const isOwn = address === url;
      const client = new Redis(address, isOwn ? { socketTimeout: 2 * timeoutMs } : {}).on(
        'error',
        () => undefined,
      );
      defer(() => client.disconnect());
      return redisBackend(client, { prefix: name, pollMs, ...(isOwn && { timeoutMs }) });
    }),
  etcd: ({ url, directUrl, name, timeoutMs, defer }: Site): Backend[] =>
    [url, directUrl].map((hosts) =>
      etcdBackend(etcdAt(hosts, defer), { prefix: `${name}/`, ...(hosts === url && { timeoutMs }) }),
    ),
};

export const rows: Row[] = (['postgres', 'redis', 'etcd', 'replicated-log'] as const).flatMap(
  (name): Row[] => {
    const server = name === 'replicated-log' ? startVoter : name;
    const open = async (site: Site) => {
      const [backend, direct] = (await BACKENDS[name](site)) as [Backend, Backend];
      const common = { startTimeoutMs: 60_000, onError: () => undefined };
      return {
        own: { ...common, backend, timeoutMs: site.timeoutMs, onError: site.tell },
        outside: { ...common, backend: direct },
      };
    };
    return [
      {
        parts: ['Config'],
        backend: name,
        server,
        async start(site) {
          const { own, outside } = await open(site);
          const shop = { namespace: 'shop', schemas: { count: z.number().default(0) } };
          const [config, publisher] = [
            await openConfig({ ...shop, ...own }),
            await openConfig({ ...shop, ...outside }),
          ];
          site.defer(() => publisher.close());
          let last = 0;
          return {
            health: () => config.health(),
            close: (options) => config.close(options),
            async work() {
              const count = ++last;
              await publisher.publish({ count });
              return () => config.get('count') === count;
            },
          };
        },
      },
      {
        parts: ['Naming', 'Registration'],
        backend: name,
        server,
        // The process vanishes while it holds the row that every publish needs.
        ...(server === 'postgres' && { takeover: { after: /config_revision for update/ } }),
        async start(site) {
          const { own, outside } = await open(site);
          const naming = await openNaming(own);
          const id = `copy-${String(site.copy)}`;
          // A busy machine may miss the short deadline before any fault.
          await retry(
            systemRuntime,
            () => naming.register('stock', { id, address: id, ttlMs: site.leaseMs }),
            {
              attempts: 20,
            },
          );
          const key = `naming/stock/${id}`;
          return {
            health: () => naming.health(),
            close: (options) => naming.close(options),
            // The registration has to notice that its entry is gone, and write it again.
            async work() {
              await outside.backend.publish([{ key, value: null }]);
              return async () => (await outside.backend.get(key)).entries.length === 1;
            },
          };
        },
      },
    ];
  },
);
