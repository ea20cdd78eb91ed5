// @tier slow
import { sleep, systemRuntime } from '@quorate/runtime';
import { isolated, service } from '@quorate/testing';
import {
  type BrokerLinkOptions,
  createBrokerLink,
  createTransport,
  fromJson,
  toJson,
  type Transport,
  TransportError,
} from '@quorate/transport';
import { Redis } from 'ioredis';
import { describe, expect, it, type TestContext } from 'vitest';
import { type BrokerName, brokers } from './brokers.js';
import { Proxy } from './tcp-proxy.js';

const NAMES = Object.keys(brokers) as BrokerName[];

async function nodeAt(
  test: TestContext,
  name: BrokerName,
  url: string,
  options: Partial<BrokerLinkOptions> = {},
): Promise<Transport> {
  const client = await brokers[name](url);
  test.onTestFinished(() => client.end());
  const node = createTransport(
    createBrokerLink({ self: 'a', clusterId: 'faults', bus: client.bus, ...options }),
  );
  test.onTestFinished(() => node.close({ drainMs: 0 }));
  return node;
}

async function serverOf(test: TestContext, name: BrokerName, settings: Record<string, string> = {}) {
  const server = await isolated(name, { settings });
  test.onTestFinished(() => server.stop());
  return server;
}

const until = (holds: () => boolean): Promise<void> => expect.poll(holds, { timeout: 60_000 }).toBe(true);

it.for(NAMES)(
  'every outcome is true while %s stalls, is killed and starts again under load',
  async (name, test) => {
    const server = await serverOf(test, name);
    const { host } = new URL(server.url);
    const proxy = await Proxy.to(host);
    test.onTestFinished(() => proxy[Symbol.asyncDispose]());
    const url = server.url.replace(host, proxy.address);
    const a = await nodeAt(test, name, url, { self: 'a', heartbeatMs: 200 });
    const b = await nodeAt(test, name, url, { self: 'b', heartbeatMs: 200 });

    const [arrived, handled, answered, refused]: [number[], number[], number[], number[]] = [[], [], [], []];
    /** The messages that were queued, for each session of the sender. */
    const sessions: number[][] = [];
    b.subscribe('note', ({ body }) => void arrived.push(Number(fromJson(body))));
    b.respond('echo', ({ body }) => {
      handled.push(Number(fromJson(body)));
      return body;
    });
    a.onPeer(({ type }) => {
      if (type === 'up') sessions.push([]);
    });
    await Promise.all([a.start(), b.start()]);

    let [next, unknown, running] = [0, 0, true];
    test.onTestFinished(() => {
      running = false;
    });
    const clients = Array.from({ length: 16 }, async () => {
      while (running) {
        const n = next++;
        if (a.send('b', 'note', toJson(n)) === 'queued') sessions.at(-1)?.push(n);
        try {
          expect(fromJson(await a.request('b', 'echo', toJson(n), { timeoutMs: 5_000 }))).toBe(n);
          answered.push(n);
        } catch (error) {
          if (!(error instanceof TransportError)) throw error;
          if (error.definite) refused.push(n);
          else unknown++;
          await sleep(systemRuntime, 20);
        }
      }
    });
    const more = (list: readonly number[], count: number): Promise<void> => {
      const wanted = list.length + count;
      return until(() => list.length >= wanted);
    };
    await more(answered, 200);
    proxy.stall();
    await more(refused, 20);
    proxy.resume();
    await more(answered, 200);
    await server.kill();
    await expect.poll(() => a.send('b', 'nothing', toJson(0)), { timeout: 60_000 }).toBe('dropped-down');
    await server.restart();
    await more(answered, 200);
    running = false;
    await Promise.all(clients);

    const [ran, got] = [new Set(handled), new Set(arrived)];
    expect(unknown, 'requests were under way during a fault').toBeGreaterThan(0);
    expect(ran.size, 'no handler ran twice').toBe(handled.length);
    expect(
      refused.filter((n) => ran.has(n)),
      'a definite error means that no handler ran',
    ).toEqual([]);
    const beginnings = sessions.flatMap((queued) => queued.slice(0, queued.filter((n) => got.has(n)).length));
    expect(arrived, 'only queued messages arrive: once, in order, without a gap in a session').toEqual(
      beginnings,
    );
  },
);

describe('start says that the broker', () => {
  it.for(NAMES)('is down: %s', async (name, test) => {
    const url = await service(name);
    const { host } = new URL(url);
    const proxy = await Proxy.to(host);
    const node = await nodeAt(test, name, url.replace(host, proxy.address), { connectTimeoutMs: 300 });
    await proxy[Symbol.asyncDispose]();
    await expect(node.start()).rejects.toThrow(/^BROKER_UNUSABLE: the broker is down/);
  });

  it('refuses the password: rabbitmq', async (test) => {
    const url = new URL(await service('rabbitmq'));
    url.password = 'wrong';
    const node = await nodeAt(test, 'rabbitmq', url.href);
    await expect(node.start()).rejects.toThrow(/^BROKER_UNUSABLE.*ACCESS.REFUSED/);
  });

  // Most of the following wait for a message that never comes, so they wait together.
  it.concurrent.for([
    ['subscribe', /^BROKER_UNUSABLE.*NOPERM/],
    ['publish', /^BROKER_UNUSABLE.*allow this client to publish/],
  ] as const)('does not let the client %s: redis', async ([command, message], test) => {
    const { url } = await serverOf(test, 'redis');
    const admin = new Redis(url);
    await admin.call('ACL', 'SETUSER', 'default', `-${command}`);
    await admin.quit();
    await test.expect((await nodeAt(test, 'redis', url)).start()).rejects.toThrow(message);
  });

  it.concurrent.for([
    [
      'nats',
      {
        authorization: '{ users: [{ user: u, password: p, permissions: { subscribe: other } }] }',
        no_auth_user: 'u',
      },
    ],
    ['mqtt', { acl_file: '/dev/null' }],
  ] as const)('does not let the client use its subjects: %s', async ([name, settings], test) => {
    const node = await nodeAt(test, name, (await serverOf(test, name, settings)).url);
    await test.expect(node.start()).rejects.toThrow(/^BROKER_UNUSABLE.*allow this client to publish/);
  });

  it.concurrent.for([
    ['mqtt', { message_size_limit: '100000' }],
    ['redis', { 'client-output-buffer-limit': 'pubsub 100000 0 0' }],
  ] as const)('drops large messages, and works with smaller ones: %s', async ([name, settings], test) => {
    const { url } = await serverOf(test, name, settings);
    if (name === 'redis') {
      // Valkey 9 delivers a large message past the buffer and its limit, unless this setting is 0.
      const [admin, setting] = [new Redis(url), 'min-string-size-avoid-copy-reply'];
      test.onTestFinished(() => admin.disconnect());
      if (JSON.stringify(await admin.config('GET', setting)).includes(setting))
        await admin.config('SET', setting, '0');
    }
    await test
      .expect((await nodeAt(test, name, url)).start())
      .rejects.toThrow(/^BROKER_UNUSABLE.*lower maxPayload/);
    await (await nodeAt(test, name, url, { self: 'b', maxPayload: 10_000 })).start();
  });
});

it('names a subscription that NATS takes away, and subscribes again when the right is back', async (test) => {
  const settingsFor = (subscribe: string) => ({
    authorization: `{ users: [{ user: u, password: p, permissions: { subscribe: "${subscribe}" } }] }`,
    no_auth_user: 'u',
  });
  const server = await serverOf(test, 'nats', settingsFor('>'));
  const node = await nodeAt(test, 'nats', server.url, { onError: () => undefined });
  await node.start();
  await server.reload({ settings: settingsFor('other') });
  await until(() => String(node.health().lastError).includes('Permissions Violation for Subscription'));
  await server.reload({ settings: settingsFor('>') });
  await until(() => node.health().status === 'working');
});

it('promises no more than the limit that NATS announces', async (test) => {
  const { url } = await serverOf(test, 'nats', { max_payload: '100000' });
  await expect(nodeAt(test, 'nats', url, { maxPayload: 100_000 })).rejects.toThrow('maxPayload');
  const node = await nodeAt(test, 'nats', url);
  await node.start();
  expect(node.capabilities.maxPayload).toBeLessThan(100_000);
});

it.for(NAMES)('a client of another cluster is no peer: %s', async (name, test) => {
  const url = await service(name);
  const start = async (self: string, cluster: string): Promise<Transport> => {
    const node = await nodeAt(test, name, url, { self, clusterId: `${cluster} ${String(process.pid)}` });
    await node.start();
    return node;
  };
  const [a, stranger] = [await start('a', 'ours'), await start('stranger', 'theirs')];
  await start('b', 'ours');
  await until(() => a.peers().some(({ id, up }) => id === 'b' && up));
  expect(a.peers().map(({ id }) => id)).toEqual(['b']);
  await expect(stranger.request('a', 'echo', toJson(1), { timeoutMs: 5_000 })).rejects.toMatchObject({
    code: 'UNKNOWN_PEER',
    definite: true,
  });
});
