import { LogMachine } from '@quorate/atomic-commit/ordered-log';
import { createMemoryLog } from '@quorate/durable-log';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { type ReplicatedLog, startNode } from '@quorate/replicated-log';
import type { LogAnswer, LogCommit, LogQuery } from '@quorate/atomic-commit/ordered-log';
import { createMemoryNetwork, createTransport } from '@quorate/transport';

/** A member of a log of transactions. */
export interface LogMember {
  readonly log: ReplicatedLog<LogCommit, LogQuery, LogAnswer>;
  readonly machine: LogMachine;
  readonly close: () => Promise<void>;
}

/** Starts a replicated log in this process. */
export async function logCluster(voters: readonly string[]): Promise<readonly LogMember[]> {
  const network = createMemoryNetwork();
  return Promise.all(
    voters.map(async (id) => {
      const transport = createTransport(network.link(id));
      const machine = new LogMachine();
      const log = await startNode({
        core: (recovered, seed) => createRaft({ id, membership: { voters, learners: [] }, recovered, seed }),
        codec: raftCodec({ group: 'transactions' }),
        transport,
        storage: createMemoryLog(),
        stateMachine: machine,
        tickMs: 10,
      });
      await transport.start();
      return {
        log,
        machine,
        async close() {
          await log.close();
          await transport.close();
        },
      };
    }),
  );
}

/** Starts a log of one member. */
export async function logOfOne(): Promise<LogMember> {
  const [member] = await logCluster(['a']);
  if (member === undefined) throw new Error('no member');
  return member;
}
