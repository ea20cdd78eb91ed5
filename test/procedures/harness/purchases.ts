// A part of an application that any drill on a database with sagas can add to its requests. Each purchase gets a serial id, waits for a
// signal, and is then shipped under that id, unless it is cancelled. It also leaves a task for tomorrow.
import { defineSaga, defineTask } from 'quorate';
import { expect } from 'vitest';
import { sql } from './servers.js';
import { TOMORROW_MS, until } from './traffic.js';

/** A customer pays or cancels this many requests after the purchase. */
const DECIDES_AFTER = 6;
const isCancelled = (n: number): boolean => n % 4 === 1;

/** Creates the table `public.purchase_item`. Give `saga` and `task` to every worker. */
export async function purchasesIn(url: string) {
  await sql(
    url,
    `create table public.purchase_item (id serial primary key, n int not null, fate text not null default '')`,
  );
  const note = (tx, id: number, fate: string) =>
    tx
      .query('update public.purchase_item set fate = fate || $2 where id = $1', [id, fate])
      .then(() => undefined);
  const saga = defineSaga('purchase', async (s, n: number) => {
    const id = await s.transaction('reserve', {
      run: async (tx) =>
        (await tx.query('insert into public.purchase_item (n) values ($1) returning id', [n])).rows[0].id,
      compensate: (tx, { output }) => note(tx, output, 'released'),
    });
    await s.waitFor('paid');
    await s.transaction('ship', { run: (tx) => note(tx, id, `shipped for ${n}`) });
  });
  const early: number[] = [];
  const task = defineTask('purchase-reminder', (n: number) => void early.push(n));
  const begun: number[] = [];
  let decided = 0;

  async function decide({ coordinator }, upTo: number): Promise<void> {
    for (; decided < upTo; decided++) {
      const id = `purchase-${begun[decided]}`;
      await (isCancelled(begun[decided]) ? coordinator.cancel(id) : coordinator.signal(id, 'paid'));
    }
  }

  return {
    saga,
    task,

    /** The part of request `n`. */
    async request(q, n: number): Promise<void> {
      await q.coordinator.begin(saga, { id: `purchase-${n}`, input: n });
      await q.task(task).begin({ input: n, delayMs: TOMORROW_MS });
      begun.push(n);
      await decide(q, begun.length - DECIDES_AFTER);
    },

    /** Lets the last customers decide, and demands that each item met the fate of its own purchase, and that tomorrow's tasks still wait. */
    async expectClean(q, at = url): Promise<void> {
      await decide(q, begun.length);
      const open = () => q.coordinator.list({ definition: saga.name, unfinished: true });
      await until('the end of all purchases', async () => (await open()).length === 0);
      const items = await sql(at, 'select n, fate from public.purchase_item order by n');
      // A purchase may be cancelled before its first step.
      const reserved = begun.filter((n) => !isCancelled(n) || items.some((item) => item.n === n));
      expect(reserved.length).toBeGreaterThan(0);
      expect(items).toEqual(
        reserved.map((n) => ({ n, fate: isCancelled(n) ? 'released' : `shipped for ${n}` })),
      );
      expect([early, await q.task(task).count({ waitsFor: 'time' })]).toEqual([[], begun.length]);
    },
  };
}
