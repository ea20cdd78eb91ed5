// What an operator does to tasks and events, with the command and in the inspector.
import { defineTask, NonRetryableError, quorate } from 'quorate';
import { memoryBroker } from 'quorate/brokers';
import { main } from 'quorate/cli';
import { findMessages } from 'quorate/outbox';
import { expect, it } from 'vitest';
import { openDatabase } from './fuzz/databases.js';

const token = 'a-token-of-this-test';
const rights = [
  'queues.pause',
  'queues.clear',
  'queues.retry',
  'sagas.retry',
  'sagas.remove',
  'outbox.remove',
];

async function service() {
  const database = await openDatabase('sqlite');
  const state = { isBroken: true, ran: [] as unknown[] };
  const resize = defineTask('resize', (_: null, { id }) => {
    if (state.isBroken) throw new NonRetryableError('no codec');
    state.ran.push(id);
  });
  const q = await quorate({
    ...database.options,
    start: false,
    tasks: [resize],
    events: { mail: ({ id }) => state.ran.push(id) },
    onError: () => undefined,
  });
  const inspector = q.inspector({ token, rights, enabled: true });
  return {
    q,
    state,
    begin: (...ids: string[]) => q.task(resize).beginMany(ids.map((id) => ({ id, input: null }))),
    publish: (...ids: string[]) =>
      q.db.transaction((tx) =>
        q.outbox.publish(
          tx,
          ids.map((id) => ({ id, topic: 'mail', payload: id })),
        ),
      ),
    async command(line: string): Promise<unknown> {
      let text = '';
      const output = { out: (one: string) => (text = one), error: (one: string) => (text = one) };
      await main([...line.split(' '), '--json', '--database', database.url], {
        program: '',
        version: '',
        output,
      });
      return JSON.parse(text);
    },
    async press(panel: string, action: string, id: string): Promise<unknown[]> {
      const headers = { authorization: `Bearer ${token}`, 'x-quorate-inspector': '1' };
      const url = `http://localhost/?${new URLSearchParams({ panel, action, id }).toString()}`;
      const answer = await inspector.fetch(new Request(url, { method: 'POST', headers }));
      return ((await answer.json()) as { failures: unknown[] }).failures;
    },
    [Symbol.asyncDispose]: () => q.close().then(() => database[Symbol.asyncDispose]()),
  };
}

it('steers tasks and events with the command', async () => {
  await using own = await service();
  const { q, state, begin, publish } = own;
  await begin('a', 'b');
  await q.drain();
  state.isBroken = false;
  expect(await own.command('task list --name resize --status failed')).toMatchObject({
    a: { status: 'failed', error: expect.stringContaining('no codec') as string },
    b: { status: 'failed' },
  });
  expect(await own.command('task pause --name resize')).toEqual({ paused: true });
  await Promise.all([begin('c', 'd'), publish('x', 'y', 'z')]);
  expect(await own.command('task remove --name resize --id c')).toEqual({ c: 'removed' });
  expect(await own.command('task remove --name resize --id a')).toEqual({ a: 'ended' });
  expect(await own.command('task clear --name resize')).toEqual({ removed: 1 });
  expect(await own.command('task retry --name resize --id a')).toEqual({ a: 'retried' });
  expect(await own.command('task retry --name resize')).toEqual({ b: 'retried' });
  expect(await own.command('task cancel --name resize --id b')).toEqual({ b: 'told' });
  expect(await own.command('outbox remove --topic mail --id x')).toEqual({ x: 'removed' });
  expect(await own.command('outbox clear --topic mail')).toEqual({ removed: 2 });
  await q.drain();
  expect(state.ran).toEqual([]);
  await own.command('task resume --name resize');
  await q.drain();
  expect(state.ran).toEqual(['a']);
});

it('steers tasks and events in the inspector', async () => {
  await using own = await service();
  const { q, state, begin, publish } = own;
  await begin('a', 'b');
  await q.drain();
  state.isBroken = false;
  await Promise.all([begin('c', 'd'), publish('x', 'y')]);
  const presses = [
    ['Queues', 'pause', 'task resize'],
    ['Queues', 'pause', 'topic mail'],
    ['Sagas', 'remove', 'c'],
    ['Queues', 'clear', 'task resize'],
    ['Sagas', 'retry', 'a'],
    ['Queues', 'retry', 'task resize'],
    ['Outbox', 'remove', 'x'],
  ] as const;
  for (const [panel, action, id] of presses)
    expect(await own.press(panel, action, id), `${action} ${id}`).toEqual([]);
  expect(await own.press('Sagas', 'remove', 'c')).toHaveLength(1);
  await q.drain();
  expect(state.ran).toEqual([]);
  await own.press('Queues', 'resume', 'task resize');
  await own.press('Queues', 'resume', 'topic mail');
  await q.drain();
  expect(state.ran.sort()).toEqual(['a', 'b', 'y']);
  await publish('z');
  await own.press('Queues', 'clear', 'topic mail');
  expect(await findMessages(q.db)).toEqual([]);
});

it('removes events on their way to and from a broker, and tells a subscriber of its last failure', async () => {
  await using shopDatabase = await openDatabase('sqlite');
  await using mailDatabase = await openDatabase('sqlite');
  await using broker = memoryBroker();
  const [handled, failed] = [[] as unknown[], [] as unknown[]];
  const shared = { broker, start: false, onError: () => undefined };
  await using mailer = await quorate({
    ...mailDatabase.options,
    ...shared,
    service: 'mailer',
    subscribes: {
      placed: [
        { handle: (_, { id }) => handled.push(id) },
        {
          name: 'fax',
          handle: () => Promise.reject(new NonRetryableError('busy')),
          onFailed: ({ id, topic, payload }) => failed.push({ id, topic, payload }),
        },
      ],
    },
  });
  await using shop = await quorate({
    ...shopDatabase.options,
    ...shared,
    service: 'shop',
    publishes: ['placed'],
  });
  await shop.db.transaction((tx) =>
    shop.outbox.publish(
      tx,
      ['a', 'b', 'c'].map((id) => ({ id, topic: 'placed', payload: id })),
    ),
  );
  expect(await shop.topics.remove('placed', 'a')).toBe('removed');
  await shop.drain();
  await mailer.topics.pause('placed');
  await mailer.drain();
  expect(await mailer.topics.remove('placed', 'b')).toBe('removed');
  await mailer.topics.resume('placed');
  await mailer.drain();
  expect([handled, failed]).toEqual([['c'], [{ id: 'c', topic: 'placed', payload: 'c' }]]);
});
