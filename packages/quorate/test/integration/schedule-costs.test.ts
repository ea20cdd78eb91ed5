// @tier slow
// The costs of many schedules on PostgreSQL, as counts. SCHEDULES=100000 runs the sizes of the manual, and prints the counts.
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { quorate, saga } from 'quorate';
import type { Schedules } from 'quorate/outbox';
import { expect, it, onTestFinished, vi } from 'vitest';

const IDLE = Number(process.env['SCHEDULES'] ?? 6_400);
const DUE = IDLE / 10;
const FOUR_YEARS_MS = 1_461 * 86_400_000;
const times = { cron: '0 3 29 2 *', timeZone: 'Europe/Berlin' };

it.for(['event', 'saga'])(
  'idle schedules cost one statement, and due ones let another %s pass',
  { timeout: 600_000 },
  async (kind) => {
    const fresh = await freshDatabase('postgres');
    const pool = new pg.Pool({ connectionString: fresh.url }).on('error', () => undefined);
    onTestFinished(() => pool.end().then(() => fresh.drop()));
    const sent: string[] = [];
    pool.on('connect', (client) => {
      const query = client.query.bind(client) as (...args: unknown[]) => never;
      client.query = (...args: unknown[]) => {
        sent.push((args[0] as { text?: string }).text ?? String(args[0]));
        return query(...args);
      };
    });
    let ticks = 0;
    let ticksBeforeOther: number | undefined;
    const [tick, other] = [() => ticks++, () => void (ticksBeforeOther = ticks)];
    const bill = saga('bill').step('a', { run: tick, compensate: 'none' });
    const order = saga('order').step('a', { run: other, compensate: 'none' });
    await using q = await quorate({
      db: pool,
      start: false,
      schedules: true,
      sagas: [bill, order],
      events: { tick, other },
    });
    const poll = async () => {
      sent.length = 0;
      await (q.schedules as Schedules).drain();
      return [...sent];
    };

    await q.schedules.set('one', {
      ...times,
      ...(kind === 'saga' ? { saga: bill, input: {} } : { event: { topic: 'tick', payload: 1 } }),
    });
    const copy = (prefix: string, count: number, dueAt: number) =>
      pool.query(
        `insert into outbox_recurring (id, due_at, saga, state, target)
       select $1::text || n, $3::bigint, saga, (state::jsonb || jsonb_build_object('nextAt', $3::bigint))::text, target
       from outbox_recurring, generate_series(1, $2) as n where id = 'one'`,
        [prefix, count, dueAt],
      );
    const nextAt = Number((await q.schedules.get('one'))?.nextTickAt);
    const withOne = await poll();
    await copy('idle ', IDLE - 1, nextAt);
    expect(withOne).toHaveLength(1);
    expect(await poll()).toEqual(withOne);
    const explained = await pool.query(`explain (analyze, buffers, format json) ${withOne.join()}`);
    const [{ Plan: plan }] = explained.rows[0]['QUERY PLAN'];
    const pages = Number(plan['Shared Hit Blocks']) + Number(plan['Shared Read Blocks']);
    expect(pages).toBeLessThan(10);

    await copy('due ', DUE, nextAt - FOUR_YEARS_MS);
    const statements = (await poll()).length;
    expect(statements).toBeLessThan(10 + DUE * (kind === 'saga' ? 1.2 : 0.2));

    if (kind === 'saga') await q.coordinator.begin(order, { input: {} });
    else await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'other', payload: 1 }));
    await q.start();
    await vi.waitUntil(() => ticks >= DUE && ticksBeforeOther !== undefined, 500_000);
    if ('SCHEDULES' in process.env) console.log({ kind, IDLE, pages, DUE, statements, ticksBeforeOther });
    expect(ticks).toBe(DUE);
    expect(ticksBeforeOther).toBeLessThan(500);
  },
);
