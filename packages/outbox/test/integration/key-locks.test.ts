// @tier slow
import { createHash } from 'node:crypto';
import { isLockTimeout, type SqlTransaction, type Dialect } from '@quorate/sql';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { useRelaysOn } from './relay-fixture.js';
import { gate } from './support.js';

const slotOf = (key: string): number => createHash('sha256').update(key).digest().readUInt32BE() % 4_096;
const keys = (name: string, count: number): string[] =>
  Array.from({ length: count }, (_, n) => `${name}/${n}`);
type Work = (tx: SqlTransaction<Dialect>) => Promise<unknown>;

describe.each(['postgres', 'mysql'] as const)('the locks of keys on %s', (dialect) => {
  const fixture = useRelaysOn(dialect);
  const publishing =
    (...list: string[]): Work =>
    (tx) =>
      fixture.outbox.publish(
        tx,
        list.map((key) => ({ topic: 't', key, payload: 0 })),
      );
  /** The lock that releases up to 3 take. */
  const lockingSlot =
    (key: string): Work =>
    (tx) =>
      tx.query(
        dialect === 'postgres'
          ? `select pg_advisory_xact_lock(1364148824, ${slotOf(key)})`
          : `select slot from outbox_lock where slot = ${slotOf(key)} for update`,
      );

  /** Runs `work` in a transaction that stays open until the test ends. */
  async function holding(work: Work): Promise<void> {
    const [done, over] = [gate(), gate()];
    const ended = fixture.database.db.transaction(async (tx) => {
      await work(tx);
      done.open();
      await over.opened;
    });
    await Promise.race([done.opened, ended]);
    fixture.cleanup(() => {
      over.open();
      return ended;
    });
  }

  /** Whether `work` has to wait for a lock. The server's limit counts only that time. */
  function waits(work: Work): Promise<boolean> {
    const limit =
      dialect === 'postgres' ? `set local lock_timeout = '20ms'` : 'set innodb_lock_wait_timeout = 1';
    return fixture.database.db
      .transaction((tx) => tx.query(limit).then(() => work(tx)), { retry: 0 })
      .then(
        () => false,
        (error: unknown) => {
          if (!isLockTimeout(error)) throw error;
          return true;
        },
      );
  }

  it('an import of 5,000 keys holds up those keys and no others', async () => {
    const products = keys('product', 5_000);
    const slots = new Set(products.map(slotOf));
    const orders = keys('order', 30).filter((key) => slots.has(slotOf(key)));
    expect(orders.length).toBeGreaterThan(10);
    await holding(publishing(...products));
    for (const key of orders) expect(await waits(publishing(key)), key).toBe(false);
    expect(await waits(publishing(...keys('order', 40)))).toBe(false);
    const waiting = [publishing('product/7'), publishing('a', 'product/8'), lockingSlot('product/9')];
    expect(await Promise.all(waiting.map(waits))).toEqual([true, true, true]);
  });

  it('so does an import that publishes its keys one by one', async () => {
    const products = keys('product', 100);
    const neighbour = keys('order', 20_000).find((key) => slotOf(key) === slotOf('product/99')) ?? '';
    await holding(async (tx) => {
      for (const key of products) await publishing(key)(tx);
    });
    expect(await waits(publishing(neighbour))).toBe(false);
    const waiting = [publishing('product/0'), publishing('product/99')];
    expect(await Promise.all(waiting.map(waits))).toEqual([true, true]);
  });

  if (dialect === 'postgres') {
    it('an import locks the row of a busy key once, however often it publishes for it', async () => {
      const inserts = async (tx: SqlTransaction<Dialect>): Promise<number> => {
        const { rows } = await tx.query(
          `select pg_stat_get_xact_tuples_inserted('outbox_key_lock'::regclass) as n`,
        );
        return Number(rows[0]?.['n']);
      };
      await holding(async (tx) => {
        await publishing(...keys('product', 40))(tx);
        const before = await inserts(tx);
        for (let n = 0; n < 100; n++) await publishing('busy')(tx);
        expect((await inserts(tx)) - before).toBe(1);
      });
      expect(await waits(publishing('busy'))).toBe(true);
    });

    it('an import locks a key again after a savepoint has taken the lock back', async () => {
      await holding(async (tx) => {
        await publishing(...keys('product', 40))(tx);
        const undone = tx.savepoint((inner) =>
          publishing('k')(inner).then(() => Promise.reject(new Error('undo'))),
        );
        await expect(undone).rejects.toThrow('undo');
        await publishing('k')(tx);
      });
      expect(await waits(publishing('k'))).toBe(true);
    });
  }

  it('small and large transactions wait for a publisher of release 3', async () => {
    await holding(lockingSlot('k'));
    const waiting = [publishing('k'), publishing('k', ...keys('other', 50))];
    expect(await Promise.all(waiting.map(waits))).toEqual([true, true]);
  });

  it('no two open transactions have published for one key, whatever their sizes, and single calls never deadlock', async () => {
    const pool = keys('k', 300);
    const sets = fc.oneof(
      fc.shuffledSubarray(pool.slice(0, 6), { minLength: 1, maxLength: 3 }),
      fc.shuffledSubarray(pool, { minLength: 33, maxLength: 60 }),
    );
    const check = fc.property(fc.array(sets, { minLength: 12, maxLength: 12 }), async (transactions) => {
      const open = new Set<string>();
      const run = async (tx: SqlTransaction<Dialect>, own: string[]): Promise<void> => {
        await publishing(...own)(tx);
        expect(own.filter((key) => open.has(key))).toEqual([]);
        for (const key of own) open.add(key);
        await tx.query(dialect === 'postgres' ? 'select pg_sleep(0.003)' : 'select sleep(0.003)');
        for (const key of own) open.delete(key);
      };
      await Promise.all(
        transactions.map((own) => fixture.database.db.transaction((tx) => run(tx, own), { retry: 0 })),
      );
    });
    await fc.assert(check, { numRuns: 8, endOnFailure: true });
  });
});
