import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import {
  barrierSchema,
  createCoordinator,
  type Participant,
  participant,
  saga as defineSaga,
  tccSagaSchema,
} from '@quorate/tcc-saga';
import type { Bank } from '../bank.ts';
import { book, depositUpToLimit, refund } from '../booking.ts';
import type { Transfers } from '../protocol.ts';

/** The money leaves the account that pays, and then arrives in the other. */
export async function saga({ postgres, mysql, ledger }: Bank): Promise<Transfers> {
  await migrate(ledger, tccSagaSchema);
  for (const db of [postgres, mysql]) await migrate(db, barrierSchema);
  const retry = { attempts: 1000, minMs: 20, maxMs: 500 };
  const withdraw: Participant<number> = (call) =>
    participant<number>(call.input > 0 ? postgres : mysql, {
      run: (tx, { gid, input }) => book(tx, gid, -Math.abs(input)),
      compensate: (tx, { gid, input }) => refund(tx, gid, Math.abs(input)),
    })(call);
  const deposit: Participant<number> = (call) =>
    participant<number>(call.input > 0 ? mysql : postgres, {
      run: (tx, { gid, input }) => depositUpToLimit(tx, gid, Math.abs(input)),
    })(call);
  const definition = defineSaga<number>('transfer-saga')
    .step('withdraw', { run: withdraw, compensate: withdraw, retry })
    .step('deposit', { run: deposit, pivot: true, retry });
  const coordinator = createCoordinator({ db: ledger, definitions: [definition], leaseMs: 500, pollMs: 100 });
  coordinator.start();
  return {
    async transfer(id, amount) {
      await coordinator.begin(definition, { id, input: amount });
      await coordinator.wait(id);
    },
    async settle() {
      while ((await coordinator.list({ unfinished: true, limit: 1 })).length > 0)
        await sleep(systemRuntime, 50);
    },
    close: () => coordinator.close(),
  };
}
