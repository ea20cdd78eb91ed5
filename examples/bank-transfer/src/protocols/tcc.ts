import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlDatabase } from '@quorate/sql';
import {
  barrier,
  type BarrierCall,
  barrierSchema,
  BranchRefused,
  createCoordinator,
  defineTcc,
  type TccBranch,
  tccSagaSchema,
} from '@quorate/tcc-saga';
import type { Bank } from '../bank.ts';
import type { Transfers } from '../protocol.ts';

interface Order {
  readonly id: string;
  readonly amount: number;
}

/** The money is first held in the account that pays, and then booked in both. */
export async function tcc({ postgres, mysql, ledger }: Bank): Promise<Transfers> {
  await migrate(ledger, tccSagaSchema);
  for (const db of [postgres, mysql]) await migrate(db, barrierSchema);
  const definition = defineTcc<Order>({
    name: 'transfer',
    deadlineMs: 5000,
    branches: { left: account(postgres, -1), right: account(mysql, 1) },
  });
  const coordinator = createCoordinator({ db: ledger, definitions: [definition], leaseMs: 500, pollMs: 100 });
  coordinator.start();
  return {
    async transfer(id, amount) {
      await coordinator.begin(definition, { id, input: { id, amount } });
      await coordinator.wait(id);
    },
    async settle() {
      for (;;) {
        const { rows } = await ledger.query('select id from saga_instance where ended_at is null limit 1');
        if (rows.length === 0) return;
        await sleep(systemRuntime, 50);
      }
    },
    close: () => coordinator.close(),
  };
}

/** One account: `sign` is -1 for the one that pays when the amount is positive. */
function account(db: SqlDatabase, sign: 1 | -1): TccBranch<Order> {
  const run = (call: BarrierCall, statements: readonly string[]): Promise<unknown> =>
    db.transaction((tx) =>
      barrier(tx, call, async () => {
        for (const statement of statements) {
          const { rowCount } = await tx.query(statement);
          if (rowCount === 0) throw new BranchRefused('not enough money');
        }
      }),
    );
  const update = (change: string, condition = ''): string =>
    `update account set ${change} where id = 1 ${condition}`;
  return {
    async try(call) {
      const paid = -sign * call.input.amount;
      const hold = `balance = balance - ${String(paid)}, held = held + ${String(paid)}`;
      await run(call, paid > 0 ? [update(hold, `and balance >= ${String(paid)}`)] : []);
    },
    async confirm(call) {
      const change = sign * call.input.amount;
      await run(call, [
        update(change < 0 ? `held = held - ${String(-change)}` : `balance = balance + ${String(change)}`),
        `insert into transfer values ('${call.input.id}', ${String(change)})`,
      ]);
    },
    async cancel(call) {
      const paid = -sign * call.input.amount;
      await run(
        call,
        paid > 0 ? [update(`balance = balance + ${String(paid)}, held = held - ${String(paid)}`)] : [],
      );
    },
  };
}
