// Two functions in the style of AWS Lambda. The platform freezes the process between calls, so nothing runs in the background.
import pg from 'pg';
import { defineSaga, type DrainResult, sharedQuorate, type TopicMessage } from 'quorate';

interface Events {
  'order.placed': { id: number };
}

interface Context {
  getRemainingTimeInMillis(): number;
}

const pool = new pg.Pool({
  connectionString: process.env.DATABASE_URL, // PgBouncer in transaction mode
  max: 4,
  connectionTimeoutMillis: 20_000,
  allowExitOnIdle: true,
});

const setStatus = async (id: number, status: string): Promise<void> => {
  await pool.query('update orders set status = $2 where id = $1', [id, status]);
};

const fulfil = defineSaga('fulfil', async (s, id: number) => {
  await s.step('ship', { run: () => setStatus(id, 'shipped'), pivot: true });
  await s.sleep('in transit', 600_000);
  await s.step('deliver', { run: () => setStatus(id, 'delivered') });
});

const shop = sharedQuorate<Events>('shop', () => ({
  db: pool,
  schema: 'quorate',
  migrate: false, // `npm run migrate` does that when you deploy
  start: false,
  sagas: [fulfil],
  events: { 'order.placed': (message) => mail(message) },
}));

async function mail(message: TopicMessage<'order.placed', { id: number }>): Promise<void> {
  const q = await shop.get();
  await q.inbox('mailer').transaction(q.db, message, async (tx) => {
    await tx.query('insert into mail values ($1)', [message.payload.id]);
  });
}

/** Takes an order. The order, its event and its saga are committed together. */
export async function order({ item }: { item: string }): Promise<{ id: number }> {
  const q = await shop.get();
  return q.db.transaction(async (tx) => {
    const { rows } = await tx.query<{ id: number }>('insert into orders (item) values ($1) returning id', [
      item,
    ]);
    const { id } = rows[0];
    await q.outbox.publish(tx, { topic: 'order.placed', payload: { id } });
    await q.coordinator.begin(fulfil, { input: id, tx });
    return { id };
  });
}

/** Does the work that is due. Call it on a schedule, and again at once while the result says that work is left. */
export async function work(_event: unknown, context: Context): Promise<DrainResult> {
  const q = await shop.get();
  return q.drain({ timeoutMs: Math.max(0, context.getRemainingTimeInMillis() - 500) });
}
