import { openNaming } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it } from 'vitest';
import { awayBackend } from './away-backend.js';

function world() {
  const runtime = createVirtualRuntime();
  const backend = memoryBackend({ runtime });
  /** A process with a connection of its own. */
  const process = async () => {
    const connection = awayBackend(backend);
    const naming = await openNaming({ backend: connection, runtime, onError: () => undefined });
    return { naming, connection };
  };
  return { runtime, process };
}

describe('naming', () => {
  it('shows registered instances to everybody, and takes them out when they leave', async () => {
    const { runtime, process } = world();
    const { naming: stock } = await process();
    const { naming: shop } = await process();
    expect(shop.lookup('stock')).toEqual([]);
    const registration = await stock.register('stock', { address: 'http://10.0.0.7', zone: 'a' });
    await runtime.runUntil(() => shop.lookup('stock').length === 1);
    expect(shop.pick('stock')).toMatchObject({ address: 'http://10.0.0.7', zone: 'a', confirmed: true });
    await registration.close();
    await runtime.runUntil(() => shop.lookup('stock').length === 0);
    await Promise.all([stock.close(), shop.close()]);
  });

  it('keeps an instance for as long as its heartbeats arrive, and no dead one beyond its time to live', async () => {
    const { runtime, process } = world();
    const [shop, ...stocks] = await Promise.all([process(), process(), process(), process()]);
    for (const { naming } of stocks) await naming.register('stock', { address: 'x', ttlMs: 9_000 });
    await runtime.advance(600_000);
    expect(shop.naming.lookup('stock')).toHaveLength(3);
    const [dead, ...living] = stocks;
    dead.connection.away = true;
    await runtime.advance(9_001);
    expect(shop.naming.lookup('stock')).toHaveLength(2);
    await Promise.all([shop, ...living].map(({ naming }) => naming.close()));
  });

  it('never makes a list empty because all registrations expired, and heals by itself', async () => {
    const { runtime, process } = world();
    const shop = await process();
    const stocks = await Promise.all([process(), process(), process()]);
    const registrations = await Promise.all(
      stocks.map(({ naming }, index) => naming.register('stock', { address: String(index) })),
    );
    await runtime.runUntil(() => shop.naming.lookup('stock').length === 3);
    const lists: number[] = [];
    const stop = new AbortController();
    const watching = (async () => {
      for await (const list of shop.naming.watch('stock', { signal: stop.signal })) lists.push(list.length);
    })();

    const lost = registrations[0]?.lost;
    for (const { connection } of stocks) connection.away = true;
    await runtime.advance(60_000);
    expect(lost?.aborted).toBe(true);
    expect(shop.naming.lookup('stock').map(({ confirmed }) => confirmed)).toEqual([false, false, false]);

    for (const { connection } of stocks) connection.away = false;
    await runtime.runUntil(() => shop.naming.lookup('stock').every(({ confirmed }) => confirmed));
    expect(shop.naming.lookup('stock')).toHaveLength(3);
    expect(registrations[0]?.lost.aborted).toBe(false);
    stop.abort();
    await watching;
    expect(Math.min(...lists)).toBe(3);
    await Promise.all([shop, ...stocks].map(({ naming }) => naming.close()));
  });

  it('shows all instances again when they expire one after the other', async () => {
    const { runtime, process } = world();
    const shop = await process();
    const stocks = await Promise.all([process(), process(), process(), process()]);
    for (const { naming } of stocks) {
      await naming.register('stock', { address: 'x' });
      await runtime.advance(1_000);
    }
    for (const { connection } of stocks) connection.away = true;
    await runtime.advance(60_000);
    expect(shop.naming.lookup('stock')).toHaveLength(4);
    for (const { connection } of stocks) connection.away = false;
    await Promise.all([shop, ...stocks].map(({ naming }) => naming.close()));
  });

  it('picks by weight, zone and key', async () => {
    const { runtime, process } = world();
    const { naming } = await process();
    await naming.register('stock', { id: 'near', address: 'n', zone: 'a', weight: 1 });
    await naming.register('stock', { id: 'far', address: 'f', zone: 'b', weight: 3 });
    await naming.register('stock', { id: 'idle', address: 'i', zone: 'c', weight: 0 });
    await runtime.runUntil(() => naming.lookup('stock').length === 3);
    const picks = Array.from({ length: 4_000 }, () => naming.pick('stock')?.id);
    const share = picks.filter((id) => id === 'far').length / picks.length;
    expect(share).toBeGreaterThan(0.7);
    expect(share).toBeLessThan(0.8);
    expect(picks).not.toContain('idle');
    expect(naming.pick('stock', { zone: 'a' })?.id).toBe('near');
    expect(naming.pick('stock', { zone: 'c' })?.id).not.toBe('idle');
    const byKey = new Set(Array.from({ length: 100 }, () => naming.pick('stock', { key: 'order/7' })?.id));
    expect(byKey.size).toBe(1);
    await naming.close();
  });

  it('picks in turn, and by the fewest open calls for the weight', async () => {
    const { runtime, process } = world();
    await using naming = (await process()).naming;
    for (const [id, weight] of Object.entries({ a: 1, b: 3, idle: 0 }))
      await naming.register('stock', { id, address: id, weight });
    await runtime.runUntil(() => naming.lookup('stock').length === 3);
    const turns = Array.from({ length: 8 }, () => naming.pick('stock', { strategy: 'round-robin' })?.id);
    expect(['abababab', 'babababa']).toContain(turns.join(''));
    const calls = Array.from({ length: 40 }, () => naming.acquire('stock', { strategy: 'least-load' }));
    const toA = calls.filter((call) => call?.instance.id === 'a');
    expect(toA).toHaveLength(10);
    toA[0]?.release();
    expect(naming.pick('stock', { strategy: 'least-load' })?.id).toBe('a');
  });

  it('survives two heartbeats that hang, and says in time when all do', async () => {
    const { runtime, process } = world();
    const { naming, connection } = await process();
    const { lost } = await naming.register('stock', { address: 'x', ttlMs: 9_000 });
    const renew = connection.renew.bind(connection);
    let hanging = 2;
    connection.renew = (...call) => (hanging-- > 0 ? new Promise(() => undefined) : renew(...call));
    await runtime.advance(60_000);
    expect(lost.aborted).toBe(false);
    hanging = Number.POSITIVE_INFINITY;
    await runtime.advance(9_000);
    expect(lost.aborted).toBe(true);
    await naming.close();
  });

  it('goes on beside entries that are no instances, and registers nothing after it was closed', async () => {
    const { runtime, process } = world();
    const { naming, connection } = await process();
    await connection.publish(['{', 'null', '{}'].map((value) => ({ key: `naming/stock/${value}`, value })));
    await naming.register('stock', { address: 'x' });
    await runtime.advance(100);
    expect(naming.lookup('stock')).toMatchObject([{ address: 'x' }]);
    await naming.close();
    await expect(naming.register('shop', { address: 'x' })).rejects.toMatchObject({ code: 'CONFIG_CLOSED' });
    expect((await connection.get('naming/shop')).entries).toEqual([]);
  });

  it('refuses names and times that cannot be', async () => {
    const { process } = world();
    const { naming } = await process();
    const address = 'x';
    await expect(naming.register('a/b', { address })).rejects.toThrow(/without a slash/);
    for (const ttlMs of [0, 1_000 * 365 * 86_400_000])
      await expect(naming.register('stock', { address, ttlMs })).rejects.toThrow(/ttlMs must be an integer/);
    await naming.close();
  });
});
