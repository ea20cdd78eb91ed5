import { inspect } from 'node:util';
import { isolated } from '@quorate/testing';
import { Redis } from 'ioredis';
import { redisBroker } from 'quorate/brokers/redis';
import { createTcpLink } from 'quorate/transport/tcp';
import { expect, it, onTestFinished } from 'vitest';

it('no report or health has a password that Redis has refused', async () => {
  const server = await isolated('redis');
  onTestFinished(() => server.stop());
  const client = new Redis(server.url, { username: 'app', password: 'CANARY', lazyConnect: true });
  const reports: unknown[] = [];
  const broker = redisBroker(client, { onError: (error) => reports.push(error) });
  onTestFinished(() => broker.close());
  const message = { id: 'a', topic: 'a', key: 'a', payload: 1, headers: {}, createdAt: 0 };
  reports.push(
    await broker.publish([message], new AbortController().signal).catch((error: unknown) => error),
  );
  const text = inspect([reports, broker.health()], { depth: 12 });
  expect(text).toContain('WRONGPASS');
  expect(text).not.toContain('CANARY');
});

it("a cluster's secret in place of the option auth is not shown", async () => {
  const open = () =>
    createTcpLink({ self: 'a', clusterId: 'shop', peers: new Map(), auth: 'CANARY' as never });
  const error = await Promise.resolve()
    .then(open)
    .catch((thrown: unknown) => thrown);
  expect(inspect(error)).toMatch(/auth must be(?![^]*CANARY)/);
});
