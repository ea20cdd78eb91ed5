// @tier slow
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { freshDatabase } from '@quorate/testing';
import { MongoClient } from 'mongodb';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { quorate, type QuorateOptions } from 'quorate';
import { createWebhookSecret, sendWebhooks } from 'quorate/http';
import { mongoDatabase } from 'quorate/mongodb';
import { expect, it, onTestFinished } from 'vitest';

function open(kind: string, url: string): [QuorateOptions, () => Promise<void>] {
  if (kind === 'mongodb') {
    const client = new MongoClient(url);
    return [{ db: mongoDatabase(client.db()) as never }, () => client.close()];
  }
  const db = kind === 'mysql' ? createPool(url) : new pg.Pool({ connectionString: url });
  return [{ db, schema: 'shop' }, () => db.end()];
}

it.each(['postgres', 'mysql', 'mongodb'] as const)(
  'the next process on %s knows that an endpoint rests',
  async (kind) => {
    let [requests, lookups] = [0, 0];
    const server = createServer((_, response) => {
      requests++;
      response.writeHead(429, { 'retry-after': '600' }).end();
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const fresh = await freshDatabase(kind);
    const [place, end] = open(kind, fresh.url);
    onTestFinished(async () => {
      server.close();
      await end();
      await fresh.drop();
    });
    const endpoint = () => {
      lookups++;
      return {
        url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
        secret: createWebhookSecret(),
      };
    };
    const errors: Error[] = [];
    for (const payload of [1, 2]) {
      const events = { webhook: { ...sendWebhooks({ endpoint, allow: ['127.0.0.1'] }) } };
      await using q = await quorate({
        ...place,
        events,
        start: false,
        onError: (error) => errors.push(error),
      });
      await q.db.transaction((tx) =>
        q.outbox.publish(tx, { topic: 'webhook', payload, headers: { endpoint: 'a' } }),
      );
      await q.drain();
    }
    expect([lookups, requests]).toEqual([2, 1]);
    expect(errors.filter(({ message }) => message.includes('webhook'))).toHaveLength(1);
  },
);
