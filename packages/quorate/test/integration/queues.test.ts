// @tier slow
import { freshDatabase } from '@quorate/testing';
import { MongoClient } from 'mongodb';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import {
  defineSaga,
  defineTask,
  NonRetryableError,
  quorate,
  type QuorateOptions,
  RetryAfterError,
} from 'quorate';
import { main } from 'quorate/cli';
import { mongoDatabase } from 'quorate/mongodb';
import { countMessages, type OutgoingMessage } from 'quorate/outbox';
import { deferred } from 'quorate/runtime';
import { describe, expect, it, onTestFinished } from 'vitest';
import '../../src/commands/queues.js';

const NONE = { scheduled: 0, ready: 0, running: 0, retrying: 0, blocked: 0, paused: 0, failed: 0, stuck: 0 };
const HOUR = 3_600_000;
const SLOWLY = { timeout: 40_000, interval: 500 };
const many = (count: number, message: Omit<OutgoingMessage, 'payload'>) =>
  Array.from({ length: count }, (_, payload) => ({ ...message, payload }));

async function stage(kind: 'postgres' | 'mysql' | 'mongodb') {
  const fresh = await freshDatabase(kind);
  const client =
    kind === 'mongodb'
      ? await new MongoClient(fresh.url).connect()
      : kind === 'mysql'
        ? createPool({ uri: fresh.url })
        : new pg.Pool({ connectionString: fresh.url }).on('error', () => undefined);
  const db = client instanceof MongoClient ? mongoDatabase(client.db(), { timeoutMs: 50_000 }) : client;
  const schema = kind === 'mongodb' ? [] : ['--schema', 'shop'];
  const started: { close(options: object): Promise<void> }[] = [];
  onTestFinished(async () => {
    await Promise.all(started.map((q) => q.close({ drainMs: 0 })));
    await (client instanceof MongoClient ? client.close() : client.end());
    await fresh.drop();
  });
  const replica = async (options: Partial<QuorateOptions>) => {
    const q = await quorate({
      db: db as pg.Pool,
      schema: schema[1],
      retention: false,
      onError() {},
      ...options,
    });
    started.push(q);
    return q;
  };
  const web = await replica({ start: false });
  return {
    replica,
    web,
    publish: (messages: OutgoingMessage[]) => web.db.transaction((tx) => web.outbox.publish(tx, messages)),
    command: async (...args: string[]) => {
      const lines: string[] = [];
      const output = { out: (line: string) => lines.push(line), error: (line: string) => lines.push(line) };
      await main(['queues', '--database', fresh.url, ...schema, ...args], {
        program: '',
        version: '',
        output,
      });
      return lines.join('\n');
    },
  };
}

describe.each(['postgres', 'mysql', 'mongodb'] as const)('the queues on %s', (kind) => {
  it('count every state for another process and for the command', { timeout: 120_000 }, async () => {
    const { replica, web, publish, command } = await stage(kind);
    const hang = () => deferred().promise;
    const broken = () => Promise.reject(new NonRetryableError('broken'));
    const later = () => Promise.reject(new RetryAfterError(HOUR));
    const video = defineTask('video', hang, { limit: { total: 1 } });
    const parse = defineTask('parse', broken);
    const sync = defineTask('sync', () => Promise.reject(new Error('down')), {
      retry: { minMs: HOUR, maxMs: HOUR, jitter: 'none' },
    });
    const order = defineSaga('order', async (s) => {
      await s.step('pay', { run: () => 1, compensate: broken });
      throw new Error('sold out');
    });
    const q = await replica({
      sagas: [video, parse, sync, order],
      schedules: true,
      events: {
        'mail ü': broken,
        push: later,
        scan: { handle: hang, localConcurrency: 1, timeoutMs: HOUR },
        tick: { handle: hang, timeoutMs: HOUR },
      },
    });
    await q.topics.pause('fax');
    await publish([
      ...many(3, { topic: 'mail ü', key: 'ann' }),
      ...many(3, { topic: 'push', key: 'ann' }),
      ...many(5, { topic: 'scan' }),
      ...many(2, { topic: 'sms' }),
      ...many(4, { topic: 'sms', delayMs: HOUR }),
      ...many(6, { topic: 'fax' }),
    ]);
    for (const one of [video, video, video, parse, sync, order])
      await q.coordinator.begin(one, { input: null });
    const often = { everyMs: 1_000, overlap: 'skip' } as const;
    await q.schedules.set('events', { ...often, event: { topic: 'tick', payload: null } });
    await q.schedules.set('tasks', { ...often, saga: sync, input: null });

    const row = (kind: string, name: string, counts: object, reason?: string) => [
      kind,
      name,
      { ...NONE, ...counts },
      reason,
    ];
    const expected = [
      row('topic', 'fax', { paused: 6 }, 'paused'),
      row('topic', 'mail ü', { blocked: 2, failed: 1 }, 'dead-letter'),
      row('topic', 'push', { retrying: 1, blocked: 2 }, 'failing'),
      row('topic', 'scan', { running: 1, ready: 4 }, 'limited'),
      row('topic', 'sms', { ready: 2, scheduled: 4 }, 'no-process'),
      row('topic', 'tick', { running: 1 }),
      row('saga', 'order', { stuck: 1 }, 'stuck'),
      row('task', 'parse', { failed: 1 }),
      row('task', 'sync', { retrying: 2 }, 'failing'),
      row('task', 'video', { running: 1, blocked: 2 }, 'limited'),
      ['schedule', 'events', expect.anything(), undefined],
      ['schedule', 'tasks', expect.anything(), undefined],
    ];
    const outline = (rows: Awaited<ReturnType<typeof web.queues>>) =>
      rows.map(({ kind, name, counts, reason }) => [
        kind,
        name,
        counts,
        kind === 'schedule' ? undefined : reason,
      ]);
    await expect.poll(async () => outline(await web.queues()), SLOWLY).toEqual(expected);
    expect(outline(JSON.parse(await command('--json')).queues)).toEqual(expected);
    expect(await command()).toMatch(
      /^topic +scan +4 +1 .* limited$[^]*The saga "order" has 1 instance stuck\. Fix/m,
    );
    for (const id of ['events', 'tasks'])
      expect((await q.schedules.get(id))?.recent[0]?.outcome).toBe('overlap');

    await q.schedules.set('zoë (1)', { everyMs: 1_000, event: { topic: 'sms', payload: null } });
    const sms = async () => (await web.queues()).find(({ name }) => name === 'sms')?.counts.ready;
    await expect.poll(sms, SLOWLY).toBeGreaterThan(2);
    await q.schedules.remove('zoë (1)', { dropWaiting: true });
    expect(await sms()).toBe(2);

    await q.close({ drainMs: 0 });
    expect((await web.queues()).find(({ name }) => name === 'video')?.reason).toBe('no-process');
  });

  it('count 40 mails behind more thumbnails than the cap', { timeout: 120_000 }, async () => {
    const { web, publish } = await stage(kind);
    for (const count of [5_100, 5_000]) await publish(many(count, { topic: 'thumbnail' }));
    await publish(many(40, { topic: 'mail' }));
    expect(await web.queues()).toMatchObject([
      { name: 'mail', counts: { ready: 40 }, atLeast: false },
      { name: 'thumbnail', counts: { ready: 10_000 }, atLeast: true },
    ]);
    expect((await countMessages(web.db)).sort((a, b) => a.count - b.count)).toMatchObject([
      { topic: 'mail', count: 40, atLeast: false },
      { topic: 'thumbnail', count: 10_000, atLeast: true },
    ]);
  });
});
