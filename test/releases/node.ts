// A replicated log of one node, with its files in a site's folder.
import { join } from 'node:path';
import type { LogStorage } from '@quorate/durable-log';
import { createFileLog } from '@quorate/durable-log/file';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { type Recovered, type ReplicatedLog, startNode, type StateMachine } from '@quorate/replicated-log';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import type { Site } from './site.js';
import { until } from './store.js';

export type Protocol = 'raft' | 'paxos' | 'zab';

/** Resolves once the node leads and has applied its log. `close` leaves the files as they are saved. */
export async function openNode<R, Q, A>(
  site: Site,
  stateMachine: StateMachine<R, Q, A>,
  { protocol = 'raft', folder = 'node' }: { protocol?: Protocol; folder?: string } = {},
): Promise<{ log: ReplicatedLog<R, Q, A>; close: () => Promise<void>; loadedTerm: number }> {
  const { runtime } = site;
  const transport = createTransport(createMemoryNetwork({ runtime }).link('a'), { runtime });
  const storage = createFileLog({ directory: join(site.folder, folder), segmentBytes: 4_096 });
  if (process.env['GOLDEN_REVERSE'] !== undefined) await withoutClusterName(storage);
  const common = { transport, storage, stateMachine, tickMs: 5, keepEntries: 0, timeoutMs: 120_000 };
  const options = (recovered: Recovered, seed: number) => ({
    id: 'a',
    membership: { voters: ['a'], learners: [] },
    recovered,
    seed,
  });
  const group = { group: 'golden' };
  const starts = {
    raft: () =>
      startNode({ ...common, codec: raftCodec(group), core: (...given) => createRaft(options(...given)) }),
    async paxos() {
      const { createPaxos, paxosCodec } = await import('@quorate/paxos-core');
      return startNode({
        ...common,
        codec: paxosCodec(group),
        core: (...given) => createPaxos(options(...given)),
      });
    },
    async zab() {
      const { createZab, zabCodec } = await import('@quorate/zab-core');
      return startNode({
        ...common,
        codec: zabCodec(group),
        core: (...given) => createZab(options(...given)),
      });
    },
  };
  const log: ReplicatedLog<R, Q, A> = await starts[protocol]();
  const loadedTerm = log.status().term;
  await transport.start();
  const close = async (): Promise<void> => {
    await log.close();
    await transport.close({ drainMs: 0 });
  };
  site.atEnd(close);
  await until('a leader', () => {
    log.stopped.throwIfAborted();
    const { leader, applied, last } = log.status();
    return leader === 'a' && applied === last;
  });
  return { log, close, loadedTerm };
}

/** A cluster stores its name only when no member runs an earlier release, which a cluster of one never does. */
async function withoutClusterName(storage: LogStorage): Promise<void> {
  const { decodeRecord } = await import('../../packages/replicated-log/src/core/cluster-format.js');
  const write = storage.write.bind(storage);
  storage.write = (batch, options) =>
    write(batch.state === undefined ? batch : { ...batch, state: decodeRecord(batch.state).core }, options);
}
