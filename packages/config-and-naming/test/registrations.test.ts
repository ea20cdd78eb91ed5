import { auditLog, type CopyStore, openNaming } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it, onTestFinished } from 'vitest';
import { awayBackend } from './away-backend.js';
import { during } from './during.js';
import { memoryCopy } from './memory-copy.js';

async function world() {
  const runtime = createVirtualRuntime();
  const backend = memoryBackend({ runtime });
  const open = async (copy?: CopyStore) => {
    const connection = awayBackend(backend);
    const errors: string[] = [];
    const naming = await openNaming({
      backend: connection,
      runtime,
      copy,
      onError: ({ message }) => errors.push(message),
    });
    onTestFinished(() => during(runtime, naming.close()));
    return { naming, connection, errors };
  };
  const start = async (address: string, id = address) => {
    const process = await open();
    return { ...process, registration: await process.naming.register('stock', { id, address }) };
  };
  const { naming: client } = await open();
  const listed = (naming = client) =>
    naming
      .lookup('stock')
      .map(({ address }) => address)
      .sort();
  return { runtime, backend, open, start, client, listed };
}

describe('dead instances', () => {
  it('leave within a minute of their expiry while the registry works, even if they are the most', async () => {
    const { runtime, start, listed } = await world();
    const all = await Promise.all(['a', 'b', 'c', 'd'].map((address) => start(address)));
    for (const { connection } of all.slice(1)) connection.away = true;
    await runtime.advance(30_000);
    expect(listed()).toEqual(['a', 'b', 'c', 'd']);
    await runtime.advance(51_000);
    expect(listed()).toEqual(['a']);
  });

  it('do not pile up in a crash loop, and leave soon after one stays', async () => {
    const { runtime, start, listed } = await world();
    for (let crash = 0; crash < 10; crash++) {
      (await start(`dead-${String(crash)}`)).connection.away = true;
      await runtime.advance(40_000);
    }
    await runtime.advance(120_000);
    expect(listed()).toEqual(['dead-8', 'dead-9']);
    await start('alive');
    await runtime.advance(21_000);
    expect(listed()).toEqual(['alive']);
  });

  it('of an old copy get no call from a client that starts', async () => {
    const { runtime, open, start, listed } = await world();
    const copy = memoryCopy();
    const old = await Promise.all(['a', 'b', 'c'].map((address) => start(address)));
    await (await open(copy)).naming.close();
    for (const { naming } of old) await naming.close();
    await start('new');
    await runtime.advance(120_000);
    expect(listed((await open(copy)).naming)).toEqual(['new']);
  });
});

describe('two processes with one id', () => {
  it('leave the newer one registered when the older one closes', async () => {
    const { runtime, backend, start, listed } = await world();
    const [old, next] = [await start('old', 'host'), await start('new', 'host')];
    const before = await backend.get('naming/');
    await old.naming.close();
    await runtime.advance(60_000);
    expect([listed(), await backend.get('naming/'), next.registration.lost.aborted]).toEqual([
      ['new'],
      before,
      false,
    ]);
  });

  it('bring the older one back when the newer one dies', async () => {
    const { runtime, start, listed } = await world();
    const [old, next] = [await start('old', 'host'), await start('new', 'host')];
    await runtime.advance(30_000);
    expect([listed(), old.registration.lost.aborted]).toEqual([['new'], true]);
    next.connection.away = true;
    await runtime.advance(16_000);
    expect([listed(), old.registration.lost.aborted]).toEqual([['old'], false]);
  });
});

it('an evicted process stays out for its time and is told, while a new one with its id may register', async () => {
  const { runtime, backend, start, client, listed } = await world();
  const [sick] = [await start('a'), await start('b')];
  await client.evict('stock', 'a', { forMs: 60_000, author: 'ada' });
  await runtime.advance(59_000);
  expect([listed(), sick.registration.lost.aborted, sick.naming.health().status]).toEqual([
    ['b'],
    true,
    'degraded',
  ]);
  expect(sick.errors).toEqual([expect.stringMatching(/CONFIG_EVICTED/)]);
  expect(await auditLog(backend)).toMatchObject([{ action: 'evict', subject: 'stock', author: 'ada' }]);
  await runtime.advance(7_000);
  expect([listed(), sick.naming.health().status]).toEqual([['a', 'b'], 'working']);

  await client.evict('stock', 'b');
  await start('b2', 'b');
  await runtime.advance(30_000);
  expect(listed()).toEqual(['a', 'b2']);
  await expect(client.evict('stock', 'c')).rejects.toMatchObject({ code: 'CONFIG_NO_INSTANCE' });
});

it('one failed heartbeat is reported once, and the pace stays', async () => {
  const { runtime, start } = await world();
  const { connection, errors } = await start('a');
  const renew = connection.renew.bind(connection);
  let heartbeats = 0;
  connection.renew = (...call) => (++heartbeats === 1 ? Promise.reject(new Error('hiccup')) : renew(...call));
  await runtime.advance(59_000);
  expect([errors.length, heartbeats]).toEqual([1, 12]);
});

it('a closed registration is forgotten, and a close does not wait for a silent backend', async () => {
  const { runtime, start } = await world();
  const { naming, connection, registration } = await start('a');
  await registration.close();
  expect([registration.health().status, naming.health().status]).toEqual(['stalled', 'working']);
  await naming.register('stock', { address: 'a' });
  connection.get = () => new Promise(() => undefined);
  const begun = runtime.monotonic();
  await during(runtime, naming.close({ drainMs: 500 }));
  expect(runtime.monotonic() - begun).toBeLessThanOrEqual(1_500);
});
