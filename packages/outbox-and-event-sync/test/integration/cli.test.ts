// @tier slow
import { createRelay, outboxEvents, type RelaySettledEvent } from '@quorate/outbox-and-event-sync';
import { main } from '@quorate/outbox-and-event-sync/cli';
import { freshDatabase } from '@quorate/testing';
import { describe, expect, it } from 'vitest';
import { useRelaysOn } from '../../../outbox/test/integration/relay-fixture.js';

/** Runs a command. */
async function run(...args: string[]): Promise<{ code: number; out: string; error: string }> {
  const [out, errors]: [string[], string[]] = [[], []];
  const code = await main(args, { out: (line) => out.push(line), error: (line) => errors.push(line) });
  return { code, out: out.join('\n'), error: errors.join('\n') };
}

describe.each(['postgres', 'mysql', 'sqlite'] as const)('on %s', (dialect) => {
  const fixture = useRelaysOn(dialect);

  /** The output as JSON. */
  async function json(...args: string[]): Promise<unknown> {
    const { out } = await run(...args, '--database', fixture.database.url, '--json');
    return JSON.parse(out);
  }

  it('pauses and resumes a topic, and shows the pause in the status', async () => {
    expect(await json('pause', '--topic', 'mail')).toEqual({ paused: ['mail'] });
    expect(await json('paused')).toEqual({ paused: ['mail'] });
    expect(await json('status')).toMatchObject({ pausedTopics: 'mail' });
    expect(await json('resume', '--topic', 'mail')).toEqual({ paused: [] });
    expect(await json('status')).toMatchObject({ pausedTopics: '' });
  });

  it('finds a message by its content, and retries or skips a dead one', async () => {
    const settled = fixture.events<RelaySettledEvent>(outboxEvents.settled, 'cli');
    const [bad = '', blocked = ''] = await fixture.publish(
      { topic: 'order.placed', key: 'o-7', payload: { email: 'ann@example.com' } },
      { topic: 'order.placed', key: 'o-7', payload: { email: 'bob@example.com' } },
      { topic: 'order.paid', key: 'o-8', payload: {}, deliverAt: new Date('2199-01-01') },
    );
    const relay = createRelay({
      db: fixture.database.db,
      owner: 'cli',
      onError: () => {},
      publish: () =>
        Promise.resolve([{ failed: new Error('no such customer'), retryAfterMs: Infinity }, 'skipped']),
    });
    await relay.start();
    await settled.count(1);
    await relay.close();

    expect(await json('status')).toMatchObject({ dead: 1, pending: 1, scheduled: 1, relays: '' });
    expect(await json('list', '--content', 'ann@')).toEqual({
      [bad]: { state: 'dead', topic: 'order.placed', key: 'o-7', attempts: 1, reason: 'no such customer' },
    });
    expect(await json('list', '--state', 'blocked')).toMatchObject({
      [blocked]: { reason: 'no such customer' },
    });
    expect(await json('show', '--id', bad)).toMatchObject({ payload: { email: 'ann@example.com' } });
    expect(await json('retry', '--id', bad)).toEqual({ [bad]: 'retried' });
    expect(await json('list', '--topic', 'order.placed')).toMatchObject({
      [bad]: { state: 'waiting' },
      [blocked]: { state: 'waiting' },
    });
    const again = await run('skip', '--id', bad, '--database', fixture.database.url);
    expect(again).toMatchObject({ code: 1, error: expect.stringContaining('this one is waiting') as string });
  });

  it('replays messages that wait for their next attempt', async () => {
    await fixture.publish(...['mail', 'invoice'].map((topic) => ({ topic, payload: 0 })));
    const later = { failed: new Error('down'), retryAfterMs: 3_600_000 };
    const relay = fixture.relay({
      onError: () => {},
      publish: (all) => Promise.resolve(all.map(() => later)),
    });
    await relay.start();
    const status = () => fixture.outbox.status(fixture.database.db);
    await expect.poll(status).toMatchObject({ blockedKeys: 2 });
    await relay.close();
    expect(await json('replay', '--topic', 'mail')).toEqual({ replayed: 1 });
    expect(await status()).toMatchObject({ pending: 2, blockedKeys: 1 });
    expect(await json('replay')).toEqual({ replayed: 1 });
    await fixture.relay({ publish: { mail: () => {}, invoice: () => {} } }).start();
    await expect.poll(status).toMatchObject({ pending: 0 });
  });

  it('lists messages as a table, and replays all dead ones of a topic', async () => {
    const messages = Array.from({ length: 120 }, (_, payload) => ({ topic: 'mail', payload }));
    await fixture.publish(...messages, { id: 'm-1', topic: 'invoice', key: 'k', payload: 0 });
    const dead = { failed: new Error('two\nlines'), retryAfterMs: Infinity };
    const relay = fixture.relay({
      onError: () => {},
      publish: (all) => Promise.resolve(all.map(() => dead)),
    });
    await relay.start();
    await expect.poll(() => fixture.outbox.status(fixture.database.db)).toMatchObject({ dead: 121 });
    await relay.close();

    expect(await json('replay', '--topic', 'mail')).toEqual({ replayed: 120 });
    expect(await json('status')).toMatchObject({ dead: 1, pending: 120 });
    const { out } = await run('list', '--state', 'dead', '--database', fixture.database.url);
    expect(out.split('\n')).toEqual([
      'ID   STATE  TOPIC    KEY  ATTEMPTS  REASON',
      'm-1  dead   invoice  k    1         two lines',
    ]);
    expect(await json('skip', '--id', 'm-1')).toEqual({ 'm-1': 'deleted' });
    expect(await json('status')).toMatchObject({ dead: 0, blockedKeys: 0 });
  });

  it('finds a published message by its content, and replays it only when asked for that', async () => {
    const [ann = ''] = await fixture.publish(
      ...['ann', 'bob'].map((payload) => ({ topic: 'mail', key: 'k', payload })),
    );
    const relay = fixture.relay({ keepPublishedMs: 3_600_000, publish: { mail: () => {} } });
    await relay.start();
    await expect.poll(() => fixture.outbox.status(fixture.database.db)).toMatchObject({ pending: 0 });
    await relay.close();

    expect(await json('list')).toEqual({});
    expect(await json('list', '--published', '--content', 'ann')).toEqual({
      [ann]: { state: 'published', topic: 'mail', key: 'k' },
    });
    expect(await json('show', '--id', ann)).toMatchObject({ state: 'published', payload: 'ann' });
    for (const refused of [
      ['--published'],
      ['--id', ann],
      ['--published', '--since', '1'],
      ['--published', '--content', ''],
    ])
      expect((await run('replay', ...refused, '--json', '--database', fixture.database.url)).error).toContain(
        'INVALID_OPTION',
      );
    expect(await json('replay', '--published', '--until', '2020-01-01')).toEqual({ replayed: 0 });
    expect(await json('replay', '--published', '--since', '2020-01-01T10:00Z', '--id', ann)).toEqual({
      replayed: 1,
    });
    expect(await json('status')).toMatchObject({ pending: 1 });
  });
});

it('makes the tables, and prints for people', async () => {
  const database = await freshDatabase('postgres');
  try {
    expect((await run('migrate', '--database', database.url)).out).toMatch(/^applied: [1-9]/);
    const { out } = await run('status', '--database', database.url);
    expect(out).toContain('pending: 0\n');
    expect(await run('status', '--database', 'no-such-file.db')).toMatchObject({ code: 1 });
  } finally {
    await database.drop();
  }
});
