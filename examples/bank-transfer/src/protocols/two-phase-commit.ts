import {
  createTransactionManager,
  type DecisionLog,
  decisionSchema,
  sqlDecisions,
  sqlParticipant,
} from '@quorate/atomic-commit';
import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlConnection, type SqlTransaction } from '@quorate/sql';
import { pgPoolOn } from '@quorate/sql/pg';
import { Kysely, PostgresDialect } from 'kysely';
import { type Bank, moneyIn } from '../bank.ts';
import type { Transfers } from '../protocol.ts';

/** Both accounts change in one transaction, which is prepared in both databases and then committed. */
export async function twoPhaseCommit(bank: Bank): Promise<Transfers> {
  await migrate(bank.ledger, decisionSchema);
  return atomicTransfers(bank, sqlDecisions(bank.ledger));
}

/** Transfers as transactions over both databases, wherever their decisions are kept. */
export function atomicTransfers({ postgres, mysql }: Bank, decisions: DecisionLog): Transfers {
  const left = sqlParticipant('left', postgres);
  const right = sqlParticipant('right', mysql);
  const manager = createTransactionManager({
    name: 'bank',
    participants: [left, right],
    decisions,
    recoverEveryMs: 200,
    abandonedAfterMs: 400,
    onError: () => undefined,
  });
  return {
    async transfer(id, amount) {
      await manager.atomic([left, right], async ([left, right]) => {
        await bookWithKysely(left, id, -amount);
        await book(right, id, amount);
      });
    },
    async settle() {
      for (;;) {
        const { waiting, unreachable } = await manager.recover();
        if (waiting.length + unreachable.length === 0) return;
        await sleep(systemRuntime, 50);
      }
    },
    // Locked rows cannot change until both were read.
    look: () =>
      manager.atomic(
        [left, right],
        async ([left, right]) => (await moneyIn(left, 'for update')) + (await moneyIn(right, 'for update')),
      ),
    close: () => manager.close(),
  };
}

interface Tables {
  readonly account: { readonly id: number; readonly balance: number };
  readonly transfer: { readonly id: string; readonly amount: number };
}

/** PostgreSQL's side uses an ORM. Its `transaction()` is a savepoint here, and commits only with the other database. */
async function bookWithKysely(branch: SqlTransaction, id: string, amount: number): Promise<void> {
  const db = new Kysely<Tables>({ dialect: new PostgresDialect({ pool: pgPoolOn(branch) }) });
  await db.transaction().execute(async (trx) => {
    const { numUpdatedRows } = await trx
      .updateTable('account')
      .set((row) => ({ balance: row('balance', '+', amount) }))
      .where('id', '=', 1)
      .where('balance', '>=', -amount)
      .executeTakeFirstOrThrow();
    if (numUpdatedRows === 0n) throw new Error('not enough money');
    await trx.insertInto('transfer').values({ id, amount }).execute();
  });
}

/** MariaDB's side uses plain SQL. */
async function book(tx: SqlConnection, id: string, amount: number): Promise<void> {
  const { rowCount } = await tx.query(
    `update account set balance = balance + (${String(amount)}) where id = 1 and balance + (${String(amount)}) >= 0`,
  );
  if (rowCount === 0) throw new Error('not enough money');
  await tx.query(`insert into transfer values ('${id}', ${String(amount)})`);
}
