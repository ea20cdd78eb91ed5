import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox-and-event-sync';
import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlDatabase } from '@quorate/sql';
import { barrierSchema, choreography as defineChoreography } from '@quorate/tcc-saga';
import type { Bank } from '../bank.ts';
import { book, depositUpToLimit, refund } from '../booking.ts';
import type { Transfers } from '../protocol.ts';

/** A saga without a coordinator: each side books its part, and tells the other through the outbox in its own database. */
export async function choreography({ postgres, mysql }: Bank): Promise<Transfers> {
  const databases = [postgres, mysql];
  for (const db of databases) for (const schema of [barrierSchema, outboxSchema]) await migrate(db, schema);
  const outbox = createOutbox();

  const direction = (from: SqlDatabase, to: SqlDatabase) => {
    const transfer = defineChoreography<number>(`to-${to.dialect}`, ['withdraw', 'deposit']);
    const payer = transfer.join('withdraw', {
      db: from,
      publisher: outbox,
      run: (tx, { gid, input }) => book(tx, gid, -input),
      compensate: (tx, { gid, input }) => refund(tx, gid, input),
    });
    const payee = transfer.join('deposit', {
      db: to,
      publisher: outbox,
      run: (tx, { gid, input }) => depositUpToLimit(tx, gid, input),
    });
    return { payer, handlers: { ...payer.handlers, ...payee.handlers } };
  };
  const [there, back] = [direction(postgres, mysql), direction(mysql, postgres)];

  // Between services there would be a broker; here each relay calls the handlers itself.
  const publish = { ...there.handlers, ...back.handlers };
  const relays = databases.map((db) =>
    createRelay({ db, publish, leaseMs: 1_000, pollMs: 50, maxAttempts: 1_000 }),
  );
  for (const relay of relays) await relay.start();
  return {
    transfer: (id, amount) => (amount > 0 ? there : back).payer.begin(id, Math.abs(amount)),
    async settle() {
      // An event causes at most one more, in the other database.
      for (const db of [...databases, ...databases])
        while ((await outbox.status(db)).pending > 0) await sleep(systemRuntime, 50);
    },
    async close() {
      await Promise.all(relays.map((relay) => relay.close()));
    },
  };
}
