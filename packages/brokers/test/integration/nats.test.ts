// @tier slow
import { Socket } from 'node:net';
import { type JetStream, natsBroker } from '@quorate/brokers/nats';
import { jetstream } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { deferred } from '@quorate/runtime';
import { createVirtualRuntime, type VirtualRuntime } from '@quorate/runtime/virtual';
import { service } from '@quorate/testing';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { message, NEVER, newName, placed, REFUSED, UNKNOWN, UNWANTED } from './broker-messages.js';
import { cuttingProxy } from './cutting-proxy.js';
import { natsLease } from '../../src/nats/lease.js';

const connection = await connect({ servers: await service('nats') });
afterAll(() => connection.close());
const client = jetstream(connection, { timeout: 60_000 });
const { consumers, streams } = await client.jetstreamManager();
const PATIENT = { leaseMs: 900_000, onError: () => undefined };

/** The server's view of the group `mailer`. */
async function mailerOf(stream: string) {
  const all = await consumers.list(stream).next();
  return all.find(({ name }) => name.startsWith('mailer-placed')) ?? expect.fail('there is no consumer');
}

/** A fetch fails when the server pauses for a second, and a member whose clock stands still would never try again. */
const pollWhileTimePasses = <T>(runtime: VirtualRuntime, read: () => T) =>
  expect.poll(() => runtime.advance(100).then(read));

// JetStream 2.9 redelivers messages in the order in which their acknowledgements timed out, not in the order of the stream.
it('keeps the order of a key when the messages of a dead member come back in another order', async () => {
  const stream = newName();
  await using broker = natsBroker(client, { stream, leaseMs: 2_000 });
  await broker.declare(['placed'], 'mailer');
  await using patient = natsBroker(client, { stream, leaseMs: 120_000 });
  await patient.publish(
    [1, 2, 3, 4].map((n) => message('placed', 'a', n)),
    NEVER,
  );

  // The former member has three. The third comes back at once, the others when their time is over.
  const [declared] = await consumers.list(stream).next();
  const former = await client.consumers.get(stream, declared?.name);
  for await (const one of await former.fetch({ max_messages: 3 })) if (one.seq === 3) one.nak();

  const seen = new Set<unknown>();
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.add(payload));
  await expect.poll(() => seen.size).toBe(4);
  expect([...seen]).toEqual([1, 2, 3, 4]);
});

it('says that somebody deleted its consumer, and creates it again', async () => {
  const stream = newName();
  const errors: unknown[] = [];
  await using broker = natsBroker(client, {
    stream,
    leaseMs: 20_000,
    onError: (error) => errors.push(error),
  });
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload));
  const all = await consumers.list(stream).next();
  await consumers.delete(stream, all.find(({ name }) => name.startsWith('mailer-placed'))?.name ?? '');
  await expect.poll(() => consumers.list(stream).next()).toHaveLength(all.length);
  await broker.publish([message('placed', 'a', 1)], NEVER);
  await expect.poll(() => seen).toEqual([1]);
  expect(errors).not.toEqual([]);
});

it('stops publishing to a topic whose last consumer was deleted', async () => {
  const stream = newName();
  const runtime = createVirtualRuntime({ seed: 1 });
  await using broker = natsBroker(client, { ...PATIENT, stream, runtime });
  await broker.declare(['placed'], 'mailer');
  expect(await broker.publish(placed(1), NEVER)).toEqual(['published']);
  await consumers.delete(stream, (await mailerOf(stream)).name);
  await runtime.advance(1_000);
  expect(await broker.publish(placed(1), NEVER)).toMatchObject([UNWANTED]);
});

it('creates the consumer of its dead letters again, so that the key goes on', async () => {
  const stream = newName();
  await using broker = natsBroker(client, { ...PATIENT, stream });
  const seen: unknown[] = [];
  await broker.subscribe(
    ['placed'],
    'mailer',
    ({ payload }) => (payload === 0 ? Promise.reject(new Error('poison')) : seen.push(payload)),
    { retry: { attempts: 1 }, deadLetter: 'letters' },
  );
  const all = await consumers.list(stream).next();
  await consumers.delete(stream, all.find(({ name }) => name.startsWith('letters'))?.name ?? '');
  await broker.publish(placed(2, 'a'), NEVER);
  await expect.poll(() => seen).toEqual([1]);
  await broker.subscribe(['letters'], 'letters', ({ payload }) => seen.push(payload));
  await expect.poll(() => seen).toEqual([1, 0]);
});

it('goes on after somebody deleted its stream', async () => {
  const stream = newName();
  await using broker = natsBroker(client, { ...PATIENT, stream });
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload));
  await streams.delete(stream);
  await expect.poll(() => broker.publish(placed(1), NEVER)).toEqual(['published']);
  await expect.poll(() => seen).toEqual([0]);
});

it('leaves the server a second for the files of a deleted stream', async () => {
  const stream = newName();
  const runtime = createVirtualRuntime({ seed: 1 });
  let [foundMissingAt, addedAt] = [Number.NaN, Number.NaN];
  await using broker = natsBroker(client, { ...PATIENT, stream, runtime });
  await broker.subscribe(['placed'], 'mailer', () => undefined);
  // The calls still reach the server: the spies only note when they happen.
  const api = Object.getPrototypeOf(streams) as typeof streams;
  const [info, add] = [streams.info.bind(streams), streams.add.bind(streams)];
  vi.spyOn(api, 'info').mockImplementation((name) =>
    info(name).catch((error: unknown) => {
      if (name === stream) foundMissingAt = runtime.monotonic();
      throw error;
    }),
  );
  vi.spyOn(api, 'add').mockImplementation((config) => {
    if (config.name === stream) addedAt = runtime.monotonic();
    return add(config);
  });
  onTestFinished(() => void vi.restoreAllMocks());

  await streams.delete(stream);
  await pollWhileTimePasses(runtime, () => addedAt).not.toBeNaN();
  expect(addedAt - foundMissingAt).toBeGreaterThanOrEqual(1_000);
});

it('fails what is published while the client reconnects, and holds back the rest of the key', async () => {
  let isDown = false;
  const proxy = await cuttingProxy(await service('nats'), () => isDown);
  const own = await connect({ servers: proxy.url, maxReconnectAttempts: -1, reconnectTimeWait: 50 });
  onTestFinished(() => own.close().then(() => proxy.close()));
  const runtime = createVirtualRuntime({ seed: 1 });
  await using broker = natsBroker(jetstream(own, { timeout: 60_000 }), {
    stream: newName(),
    leaseMs: 1_000,
    runtime,
  });
  await broker.declare(['placed'], 'mailer');
  await expect.poll(() => broker.publish(placed(1), NEVER)).toEqual(['published']);
  isDown = true;
  proxy.cut();
  for await (const { type } of own.status()) if (type === 'reconnecting') break;
  expect(await broker.publish(placed(2, 'a'), NEVER)).toMatchObject([UNKNOWN, 'skipped']);
  isDown = false;
  await expect.poll(() => broker.publish(placed(1), NEVER)).toEqual(['published']);
});

it('says that a stream is full', async () => {
  const stream = newName();
  await streams.add({ name: stream, subjects: [`${stream}.>`], max_msgs: 1, discard: 'new' });
  await using broker = natsBroker(client, { ...PATIENT, stream });
  await broker.declare(['placed'], 'mailer');
  expect(await broker.publish(placed(3, 'a'), NEVER)).toMatchObject(['published', REFUSED, 'skipped']);
});

it('delivers a message that is published again under its id after a purge', async () => {
  const stream = newName();
  await using broker = natsBroker(client, { ...PATIENT, stream });
  await broker.declare(['placed'], 'mailer');
  const sent = message('placed', 'a', 1);
  await broker.publish([sent], NEVER);
  await streams.purge(stream);
  await broker.publish([sent], NEVER);
  const ids: string[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ id }) => ids.push(id));
  await expect.poll(() => ids).toEqual([sent.id]);
});

/** A member with three messages of one key, whose handler waits. The test moves its clock, and hears its answers. */
async function busyMember() {
  const stream = newName();
  const runtime = createVirtualRuntime({ seed: 1 });
  const answers: string[] = [];
  connection.subscribe(`$JS.ACK.${stream}.>`, {
    callback: (_, answer) => void answers.push(answer.string()),
  });
  const broker = natsBroker(client, { ...PATIENT, stream, runtime });
  const finish = deferred();
  onTestFinished(async () => {
    finish.resolve();
    await broker.close();
  });
  const subscription = await broker.subscribe(['placed'], 'mailer', () => finish.promise);
  await broker.publish(placed(3, 'a'), NEVER);
  await pollWhileTimePasses(runtime, () => subscription.inFlight).toBe(3);
  return { stream, runtime, answers, subscription, finish: finish.resolve };
}

it('tells the server that it works, also on the messages that wait for their turn', async () => {
  const { stream, runtime, answers } = await busyMember();
  const { ack_wait: nanoseconds = 0 } = (await mailerOf(stream)).config;
  await runtime.advance(nanoseconds / 1e6 / 2);
  await expect.poll(() => answers).toEqual(['+WPI', '+WPI', '+WPI']);
});

it('answers nothing for a message after another member has taken over', async () => {
  const { stream, runtime, answers, subscription, finish } = await busyMember();
  await client.publish(`${stream}-leases-${PATIENT.leaseMs}.mailer`, 'another member');
  await runtime.advance(PATIENT.leaseMs);
  finish();
  await expect.poll(() => subscription.inFlight).toBe(0);
  await subscription.close();
  await connection.flush();
  expect(answers).toEqual([]);
});

it('acknowledges a backlog in few writes to the socket', async () => {
  const stream = newName();
  await using broker = natsBroker(client, { ...PATIENT, stream });
  await broker.declare(['placed'], 'mailer');
  await broker.publish(placed(1_000), NEVER);
  const write = vi.spyOn(Socket.prototype, 'write');
  onTestFinished(() => write.mockRestore());
  await broker.subscribe(['placed'], 'mailer', () => undefined);
  await expect.poll(async () => (await mailerOf(stream)).ack_floor.stream_seq).toBe(1_000);
  const writes = write.mock.calls.filter(([bytes]) => Buffer.from(bytes).includes('+ACK')).length;
  expect(writes).toBeGreaterThan(0);
  expect(writes).toBeLessThan(250);
});

it('delivers a message however often it came back', async () => {
  const stream = newName();
  // Without an order, the message of a fetch that fails comes again only after a lease.
  await using broker = natsBroker(client, { ...PATIENT, stream, leaseMs: 30_000 });
  await broker.declare(['placed'], 'mailer');
  await broker.publish(placed(1), NEVER);
  const former = await client.consumers.get(stream, (await mailerOf(stream)).name);
  for (let round = 0; round < 30; round++) (await former.next())?.nak();
  const seen: number[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ attempts }) => seen.push(attempts), { orderBy: 'none' });
  await expect.poll(() => seen).toEqual([0]);
});

it('serves other keys while over a thousand messages wait for another attempt', async () => {
  await using broker = natsBroker(client, { ...PATIENT, stream: newName() });
  const seen: string[] = [];
  const handle = ({ key }: { key: string }) =>
    key === 'good' ? seen.push(key) : Promise.reject(new Error('not yet'));
  const retry = { minMs: 3_600_000, maxMs: 3_600_000, jitter: 'none' } as const;
  await broker.subscribe(['placed'], 'mailer', handle, { maxInFlight: 2_000, retry });
  // The default of max_ack_pending is 1,000.
  await broker.publish(placed(1_001), NEVER);
  await broker.publish([message('placed', 'good', 0)], NEVER);
  await expect.poll(() => seen).toEqual(['good']);
});

it.each([
  ['order.>', 'published'],
  ['*.placed', 'published'],
  ['order.*', 'published'],
  ['*', UNWANTED],
  ['order.placed.>', UNWANTED],
])('knows whether a consumer of %s waits for order.placed', async (filter, outcome) => {
  const stream = newName();
  await streams.add({ name: stream, subjects: [`${stream}.>`], retention: 'interest' });
  await consumers.add(stream, {
    durable_name: 'audit',
    filter_subject: `${stream}.${filter}`,
    ack_policy: 'explicit',
  });
  await using broker = natsBroker(client, { ...PATIENT, stream });
  expect(await broker.publish([message('order.placed', 'a', 1)], NEVER)).toMatchObject([outcome]);
  expect((await streams.info(stream)).state.messages).toBe(outcome === 'published' ? 1 : 0);
});

it('refuses more replicas than there are servers', async () => {
  await using broker = natsBroker(client, { ...PATIENT, stream: newName(), replicas: 3 });
  await expect(broker.declare(['placed'], 'mailer')).rejects.toMatchObject(REFUSED.failed);
});

it('changes the consumer of a group whose leaseMs changes, where creating it again is refused', async () => {
  const stream = newName();
  await using before = natsBroker(client, { ...PATIENT, stream });
  await before.declare(['placed'], 'mailer');
  // NATS answers so from 2.10 on. Debian's is older.
  const newer = jetstream(connection, { timeout: 60_000 });
  const admin = await newer.jetstreamManager();
  const add = admin.consumers.add.bind(admin.consumers);
  const exists = Object.assign(new Error('consumer already exists'), { code: 10_148 });
  admin.consumers.add = (...given) => (given.length > 2 ? add(...given) : Promise.reject(exists));
  newer.jetstreamManager = () => Promise.resolve(admin);
  await using after = natsBroker(newer, { ...PATIENT, stream, leaseMs: 800_000 });
  await after.declare(['placed'], 'mailer');
  expect((await mailerOf(stream)).config.ack_wait).toBe(800_000e6);
});

it('runs each message once while a standby with a shorter lease makes the server repeat it', async () => {
  const stream = newName();
  await using holder = natsBroker(client, { ...PATIENT, stream });
  const finish = deferred();
  const seen: unknown[] = [];
  const subscription = await holder.subscribe(['placed'], 'mailer', ({ payload }) =>
    finish.promise.then(() => seen.push(payload)),
  );
  await holder.publish(placed(3, 'a'), NEVER);
  await expect.poll(() => subscription.inFlight).toBe(3);
  await using standby = natsBroker(client, { ...PATIENT, stream, leaseMs: 1_000 });
  await standby.subscribe(['placed'], 'mailer', () => seen.push('standby'));
  await expect.poll(async () => (await mailerOf(stream)).delivered.consumer_seq).toBeGreaterThanOrEqual(6);
  finish.resolve();
  await holder.publish([message('placed', 'a', 3)], NEVER);
  await expect.poll(() => seen).toContain(3);
  expect(seen).toEqual([0, 1, 2, 3]);
});

it('takes over what a former member has not given back, without waiting for its time', async () => {
  const stream = newName();
  await using broker = natsBroker(client, { ...PATIENT, stream });
  await broker.declare(['placed'], 'mailer');
  await broker.publish(placed(100, 'a'), NEVER);
  const former = await client.consumers.get(stream, (await mailerOf(stream)).name);
  for await (const one of await former.fetch({ max_messages: 70 })) expect(one.redelivered).toBe(false);
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload));
  await expect.poll(() => seen).toEqual(placed(100).map(({ payload }) => payload));
  expect((await mailerOf(stream)).config.ack_wait).toBe(PATIENT.leaseMs * 1e6);
});

/** The leases of the group `mailer` as members with 700 and 800 seconds see them, and a way to write beside them. */
async function twoLeases() {
  const base = `${newName()}-leases-`;
  const admin = () => client.jetstreamManager();
  const open = async (leaseMs: number) => {
    const stream = `${base}${leaseMs}`;
    await streams.add({ name: stream, subjects: [`${stream}.>`], max_msgs_per_subject: 1 });
    const lease = natsLease({ client, admin, stream, subjectIn: (name) => `${name}.mailer` });
    return { ...lease, write: (text: string) => client.publish(`${stream}.mailer`, text) };
  };
  return [await open(700_000), await open(800_000)] as const;
}

it('gives a lease to the first of two members with different leaseMs that both found it free', async () => {
  const [first, second] = await twoLeases();
  expect([await first.read(), await second.read()]).toEqual(['', '']);
  expect([await first.swap('', 'a', 1), await second.swap('', 'b', 1)]).toEqual([true, false]);
  expect([await first.read(), await second.read()]).toEqual(['a', 'elsewhere']);
  // As if the second had failed before it gave its lease up again.
  await second.write('b');
  expect(await second.read()).toBe('elsewhere');
  expect(await first.swap('a', '', 0)).toBe(true);
  expect(await second.read()).toBe('b');
});

it('takes the placeholder that a member of 1.6.0 writes for no lease', async () => {
  const [own, other] = await twoLeases();
  await Promise.all([own.write('held-elsewhere'), other.write('held-elsewhere')]);
  expect(await own.read()).toBe('');
  expect(await own.swap('', 'a', 1)).toBe(true);
});

it('lists the groups of the server, without those of dead letters', async () => {
  const stream = newName();
  await using broker = natsBroker(client, { ...PATIENT, stream });
  await broker.subscribe(['placed', 'paid'], 'who receives mail', () => undefined);
  await using other = natsBroker(client, { ...PATIENT, stream });
  expect(await other.groups()).toEqual([{ name: 'who receives mail', topics: ['paid', 'placed'] }]);
});

// NATS 2.9 does so if a message comes just as the request expires, which no test can arrange.
it('fetches again when the server has dropped a request without a word', async () => {
  let fetches = 0;
  const dropped = deferred<IteratorResult<never>>();
  const silent = {
    [Symbol.asyncIterator]: () => ({ next: () => dropped.promise }),
    stop: () => dropped.resolve({ done: true, value: undefined }),
  };
  const dropping: JetStream = {
    publish: (...args) => client.publish(...args),
    jetstreamManager: () => client.jetstreamManager(),
    consumers: {
      async get(stream, name) {
        const consumer = await client.consumers.get(stream, name);
        return {
          info: () => consumer.info(),
          fetch: (options) => (fetches++ === 0 ? Promise.resolve(silent) : consumer.fetch(options)),
        };
      },
    },
  };
  await using broker = natsBroker(dropping, { ...PATIENT, stream: newName() });
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload));
  await broker.publish(placed(2, 'a'), NEVER);
  await expect.poll(() => seen).toEqual([0, 1]);
});
