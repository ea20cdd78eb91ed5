import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlDatabase } from '@quorate/sql';
import {
  barrierSchema,
  createCoordinator,
  participant,
  tccSagaSchema,
  twoPhaseMessage,
} from '@quorate/tcc-saga';
import type { Bank } from '../bank.ts';
import { book } from '../booking.ts';
import type { Transfers } from '../protocol.ts';

/** A two-phase message: the money leaves in a local transaction, and arrives if and only if that commits. */
export async function message({ postgres, mysql, ledger }: Bank): Promise<Transfers> {
  for (const db of [postgres, mysql]) await migrate(db, barrierSchema);
  await migrate(ledger, tccSagaSchema);
  const direction = (from: SqlDatabase, to: SqlDatabase) =>
    twoPhaseMessage<number>(`to-${to.dialect}`, {
      db: from,
      checkAfterMs: 1_000,
      deliver: { deposit: participant<number>(to, { run: (tx, { gid, input }) => book(tx, gid, input) }) },
    });
  const [there, back] = [direction(postgres, mysql), direction(mysql, postgres)];
  const definitions = [there.definition, back.definition];
  const coordinator = createCoordinator({ db: ledger, definitions, leaseMs: 500, pollMs: 100 });
  coordinator.start();
  return {
    async transfer(id, amount) {
      const input = Math.abs(amount);
      await (amount > 0 ? there : back).send(coordinator, { id, input }, (tx) => book(tx, id, -input));
      await coordinator.wait(id);
    },
    async settle() {
      while ((await coordinator.list({ unfinished: true, limit: 1 })).length > 0)
        await sleep(systemRuntime, 50);
    },
    close: () => coordinator.close(),
  };
}
