// @tier slow
import { createLocks } from '@quorate/distributed-lock';
import { namedLockBackend } from '@quorate/distributed-lock/mysql';
import { sessionLockBackend } from '@quorate/distributed-lock/postgres';
import { isolated } from '@quorate/testing';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { expect, test } from 'vitest';
import { migrateLocks, mysqlClient, pgClient } from './sql-worlds.js';

const LEASE_MS = 8_000;

/** A way to a server that never tells its client that the server's end is gone. */
async function mute(port: number): Promise<{ port: number; close: () => void }> {
  const sockets: Socket[] = [];
  const relay = createServer((near) => {
    const far = connect(port, '127.0.0.1');
    for (const socket of [near, far]) sockets.push(socket.on('error', () => undefined));
    near.pipe(far).pipe(near, { end: false });
  }).listen(0, '127.0.0.1');
  await once(relay, 'listening');
  const close = (): void => {
    relay.close();
    for (const socket of sockets) socket.destroy();
  };
  return { port: (relay.address() as AddressInfo).port, close };
}

test.concurrent.for([
  ['postgres', pgClient, sessionLockBackend],
  ['mysql', mysqlClient, namedLockBackend],
] as const)(
  'with graceMs, a restart of %s gives nobody the lock of a holder that is cut off',
  { timeout: 180_000 },
  async ([kind, clientOf, backend], { onTestFinished }) => {
    const server = await isolated(kind);
    onTestFinished(() => server.stop());
    const relay = await mute(server.port);
    const open = (url: string, graceMs: number) => {
      const client = clientOf(url);
      const locks = createLocks(backend(client.db, { graceMs }), {
        leaseMs: LEASE_MS,
        onError: () => undefined,
      });
      onTestFinished(async () => {
        relay.close();
        await locks.close({ drainMs: 0 });
        await client.end();
      });
      return { locks, db: client.db };
    };
    const first = open(server.url.replace(`:${String(server.port)}`, `:${String(relay.port)}`), 0);
    if (kind === 'postgres') await migrateLocks(first.db);
    const held = await first.locks.acquire('leader');
    await server.kill();
    await server.restart();

    const { locks } = open(server.url, LEASE_MS);
    expect(await locks.tryAcquire('leader')).toBeUndefined();
    const next = await locks.acquire('leader');
    expect([held.held, next.held]).toEqual([false, true]);
    // The session is past its grace period.
    expect(await locks.tryAcquire('other')).toBeDefined();
  },
);
