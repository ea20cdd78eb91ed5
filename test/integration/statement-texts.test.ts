// @tier slow
// A server or a driver may keep each distinct statement that has parameters, so their number must not follow the load.
import { setImmediate } from 'node:timers/promises';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import { sleep, systemRuntime } from '@quorate/runtime';
import type { Dialect } from '@quorate/sql';
import Sqlite from 'better-sqlite3';
import mysql from 'mysql2';
import pg from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { openShop } from '../soak/shop.js';
import { emptyDatabase } from '../stored/databases.js';

/** Rare statements, such as those of a retry, may first appear late. A leak adds thousands. */
const LATECOMERS = 50;
/** Orders wait for the relay, which keeps the load steady. */
const MAX_BACKLOG = 200;
/** Rows are inserted in batches of 1, 2, 4 … 64. */
const BATCH_SIZES = 7;

/** A statement without its numbers, and with each list cut to one item. */
const shapeOf = (text: string) =>
  text
    .replaceAll(/[-$]?\b\d+\b/g, '?')
    .replaceAll(/\?(, ?\?)+/g, '?')
    .replaceAll(/(\(\?.{0,120}?\))(, ?\1)+/g, '$1');

/** Collects the texts that reach the driver to be prepared. */
function preparedTexts(dialect: Dialect): Set<string> {
  const texts = new Set<string>();
  const [prototype, method] = (
    {
      postgres: [pg.Client.prototype, 'query'],
      mysql: [
        (mysql as unknown as { PoolConnection: () => void }).PoolConnection.prototype as object,
        'execute',
      ],
      sqlite: [Sqlite.prototype, 'prepare'],
    } as const
  )[dialect];
  const original = Reflect.get(prototype, method) as (...args: unknown[]) => unknown;
  Reflect.set(prototype, method, function (this: unknown, ...args: unknown[]) {
    const given = args[0] as string | { sql?: string; text?: string; name?: string };
    const { sql, text = sql ?? '' } = typeof given === 'string' ? { sql: given } : given;
    // SQLite keeps no statement, and PostgreSQL only those with a name. The others may have numbers and lists in their text.
    const isKept = dialect === 'mysql' || (typeof given === 'object' && given.name !== undefined);
    if (/\?|\$1/.test(text)) texts.add(isKept ? text : shapeOf(text));
    return original.apply(this, args);
  });
  onTestFinished(() => void Reflect.set(prototype, method, original));
  return texts;
}

it.each(['postgres', 'mysql', 'sqlite'] as const)(
  'on %s, 10,000 operations need about as many texts as 1,000',
  async (dialect) => {
    await using database = await emptyDatabase(dialect);
    const texts = preparedTexts(dialect);
    const shop = await openShop({
      db: database.db,
      longestMs: 20,
      ...(dialect === 'sqlite' && { lockBackend: memoryBackend() }),
    });
    await using q = shop.q;
    let orders = 0;
    const textsAfter = async (operations: number) => {
      const customer = async () => {
        // Orders come from the event loop, as requests do: SQLite alone would never let a timer run.
        while (shop.counts.operations < operations) {
          await shop.order(await setImmediate(orders++));
          while (shop.counts.published - shop.counts.handled > MAX_BACKLOG) await sleep(systemRuntime, 20);
        }
      };
      await Promise.all(Array.from({ length: 32 }, customer));
      await q.drain();
      await q.prune();
      return texts.size;
    };

    const [few, many] = [await textsAfter(1_000), await textsAfter(10_000)];
    console.log(`${dialect}: ${few} texts after 1,000 operations, ${many} after 10,000`);
    const variants = new Map<string, number>();
    for (const shape of [...texts].map(shapeOf)) variants.set(shape, (variants.get(shape) ?? 0) + 1);
    expect([...variants].filter(([, count]) => count > BATCH_SIZES)).toEqual([]);
    expect(few).toBeGreaterThan(20);
    expect(many).toBeLessThanOrEqual(few + LATECOMERS);
  },
);
