import { join } from 'node:path';
import {
  createLogTransactions,
  followerSchema,
  followLog,
  LogMachine,
  type RowChange,
} from '@quorate/atomic-commit/ordered-log';
import { createFileLog } from '@quorate/durable-log/file';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { migrate, type SqlTransaction } from '@quorate/sql';
import { type Bank, TOTAL } from '../bank.ts';
import { connect, type Place } from '../place.ts';
import type { Transfers } from '../protocol.ts';

/** Transfers are entries of a replicated log, and both databases follow it. */
export async function orderedLog({ postgres, mysql }: Bank, place: Place): Promise<Transfers> {
  for (const db of [postgres, mysql]) await migrate(db, followerSchema);
  const transport = await connect(place);
  // The workers are all dead at the end of a round, so only the first process votes. A service has three voters.
  const [first = '', ...learners] = Object.keys(place.peers);
  const membership = { voters: [first], learners };
  const machine = new LogMachine();
  const log = await startNode({
    core: (recovered, seed) => createRaft({ id: place.self, membership, recovered, seed }),
    codec: raftCodec({ group: 'bank-transfer' }),
    transport,
    storage: createFileLog({ directory: join(place.directory, place.self) }),
    stateMachine: machine,
    tickMs: 20,
  });
  const transactions = createLogTransactions({ log });
  const onError = (): void => undefined;
  const followers = [
    followLog({ machine, db: postgres, prefix: 'left/', apply, onError }),
    followLog({ machine, db: mysql, prefix: 'right/', apply, onError }),
  ];
  const balances = () =>
    transactions.transact(async (tx) => {
      const [left, right] = [await tx.get('left/balance'), await tx.get('right/balance')];
      return [Number(left ?? TOTAL / 2), Number(right ?? TOTAL / 2)] as const;
    });
  return {
    async transfer(id, amount) {
      await transactions.transact(async (tx) => {
        const left = Number((await tx.get('left/balance')) ?? TOTAL / 2) - amount;
        const right = Number((await tx.get('right/balance')) ?? TOTAL / 2) + amount;
        if (left < 0 || right < 0) throw new Error('not enough money');
        tx.put('left/balance', left);
        tx.put('right/balance', right);
        tx.put(`left/${id}`, -amount);
        tx.put(`right/${id}`, amount);
      });
    },
    async settle() {
      // A write comes after the last proposals of the dead. A read would overtake those that are not yet committed.
      const { index } = await transactions.transact((tx) => {
        tx.put('settled', true);
        return Promise.resolve();
      });
      await Promise.all(followers.map((follower) => follower.reached(index)));
    },
    async look() {
      const { result } = await balances();
      return result[0] + result[1];
    },
    async close() {
      for (const follower of followers) await follower.close();
      await transactions.close();
      await log.close();
      await transport.close();
    },
  };
}

async function apply(tx: SqlTransaction, changes: readonly RowChange[]): Promise<void> {
  for (const { key, value } of changes) {
    const amount = String(Number(value));
    await tx.query(
      key === 'balance'
        ? `update account set balance = ${amount} where id = 1`
        : `insert into transfer values ('${key}', ${amount})`,
    );
  }
}
