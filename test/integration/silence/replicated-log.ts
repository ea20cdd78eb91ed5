import { createSqlLog, sqlLogSchema } from '@quorate/durable-log/sql';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { errorCode, retry, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { firstStart } from '../../silence/first-start.js';
import type { Row } from '../../silence/row.js';

export const rows: Row[] = (['postgres', 'mysql'] as const).map((server) => ({
  parts: ['ReplicatedLog', 'LogStorage'],
  backend: server,
  server,
  withoutRefusals: 'a node stops for good when its storage refuses a write, as on a full disk',
  takeover: { after: /the new value/ },
  async start(site) {
    const { db, directDb, name, timeoutMs, tell, defer } = site;
    await migrate(directDb(), sqlLogSchema);
    const transport = createTransport(createMemoryNetwork().link('a'));
    await transport.start();
    defer(() => transport.close());
    const open = () =>
      startNode({
        core: (recovered, seed) =>
          createRaft({ id: 'a', membership: { voters: ['a'], learners: [] }, recovered, seed }),
        codec: raftCodec({ group: name }),
        transport,
        storage: createSqlLog({ database: db(), name, timeoutMs, onError: tell }),
        stateMachine: new KvMachine(),
        onError: tell,
      });
    // A supervisor starts the successor again until the server has ended the session of the one that vanished.
    const retryable = (error: unknown) => errorCode(error) === 'STORAGE_LOCKED';
    const node = await retry(systemRuntime, () => firstStart(site, open), {
      attempts: 20,
      minMs: 500,
      maxMs: 500,
      jitter: 'none',
      retryable,
    });
    const client = createKvClient(node);
    return {
      health: () => node.health(),
      close: (options) => node.close(options),
      work() {
        let isDone = false;
        client.put('key', 'the new value', { timeoutMs: 120_000 }).then(() => (isDone = true), tell);
        return Promise.resolve(() => isDone);
      },
    };
  },
}));
