import { type Backend, type ConfigInstance, type CopyStore, openConfig } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { awayBackend } from './away-backend.js';
import { during } from './during.js';
import { memoryCopy } from './memory-copy.js';

const schemas = {
  limit: z.number().int().positive().default(10),
  greeting: z
    .object({ text: z.string(), language: z.string().default('en') })
    .default({ text: 'Hello', language: 'en' }),
};

function world(copy?: CopyStore) {
  const runtime = createVirtualRuntime();
  const errors: string[] = [];
  const backend = awayBackend(memoryBackend({ runtime }));
  const open = (given: { readonly backend?: Backend; readonly instance?: Partial<ConfigInstance> } = {}) =>
    openConfig({
      backend,
      namespace: 'shop',
      schemas,
      copy,
      runtime,
      onError: ({ message }) => errors.push(message),
      ...given,
    });
  return { runtime, backend, errors, open };
}

describe('a configuration', () => {
  it('answers with defaults, then with what was published, on every service', async () => {
    const { runtime, open } = world();
    await using one = await open();
    await using other = await open();
    expect(other.get('limit')).toBe(10);
    const release = await one.publish(
      { limit: 20, greeting: { text: 'Hi' } },
      { author: 'ada', note: 'more' },
    );
    expect(release).toMatchObject({ version: 1, author: 'ada', note: 'more' });
    await runtime.runUntil(() => other.status.version === 1);
    expect(other.get('limit')).toBe(20);
    // The schema's own default is applied where the value is read.
    expect(other.get('greeting')).toEqual({ text: 'Hi', language: 'en' });
  });

  it('refuses a value that does not fit, and a key that does not exist', async () => {
    const { open } = world();
    await using config = await open();
    await expect(config.publish({ limit: -1 })).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
      message: expect.stringMatching(/limit: /) as string,
    });
    await expect(config.publish({ limits: 1 } as object)).rejects.toThrow(/one of limit, greeting/);
    expect(await config.history()).toEqual([]);
  });

  it('lets one of two publishers with a stale version win, and tells the other', async () => {
    const { open } = world();
    await using config = await open();
    const results = await Promise.allSettled([
      config.publish({ limit: 1 }, { ifVersion: 0 }),
      config.publish({ limit: 2 }, { ifVersion: 0 }),
    ]);
    expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
    expect(results.find(({ status }) => status === 'rejected')).toMatchObject({
      reason: { code: 'CONFIG_CONFLICT' },
    });
  });

  it('keeps both changes when two publish different keys', async () => {
    const { runtime, open } = world();
    await using config = await open();
    await Promise.all([config.publish({ limit: 1 }), config.publish({ greeting: { text: 'Hi' } })]);
    await runtime.runUntil(() => config.status.version === 2);
    expect(config.get('limit')).toBe(1);
    expect(config.get('greeting').text).toBe('Hi');
  });

  it('goes back to an earlier version, as a new one', async () => {
    const { runtime, open } = world();
    await using config = await open();
    for (const limit of [1, 2, 3]) await config.publish({ limit });
    await config.rollback(1, { author: 'ada' });
    await runtime.runUntil(() => config.status.version === 4);
    expect(config.get('limit')).toBe(1);
    const history = await config.history();
    expect(history.map(({ version, values }) => [version, values['limit']])).toEqual([
      [4, 1],
      [3, 3],
      [2, 2],
      [1, 1],
    ]);
    expect(history[0]).toMatchObject({ author: 'ada', note: 'back to version 1' });
    await expect(config.rollback(9)).rejects.toMatchObject({ code: 'CONFIG_NO_VERSION' });
  });

  it('gives a release to a part of the fleet first, then to all, or to none', async () => {
    const { runtime, open } = world();
    const fleet = await Promise.all(
      Array.from({ length: 40 }, (_, index) =>
        open({ instance: { id: String(index), labels: { zone: index < 20 ? 'a' : 'b' } } }),
      ),
    );
    const [first] = fleet;
    if (first === undefined) throw new Error('there are 40');
    const having = async (limit: number): Promise<Set<number>> => {
      const { version } = (await first.history())[0] ?? { version: 0 };
      await runtime.runUntil(() => fleet.every(({ status }) => status.version === version));
      return new Set(fleet.flatMap((one, index) => (one.get('limit') === limit ? [index] : [])));
    };
    await first.publish({ limit: 1 });
    await first.publish({ limit: 2 }, { to: { share: 0.25 } });
    const some = await having(2);
    expect(some.size).toBeGreaterThan(3);
    expect(some.size).toBeLessThan(20);
    expect((await having(1)).size).toBe(40 - some.size);
    await first.publish({}, { to: { share: 0.5 } });
    const more = await having(2);
    expect(more.size).toBeGreaterThan(some.size);
    expect([...some].every((index) => more.has(index))).toBe(true);
    await first.publish({ limit: 3 }, { to: { labels: { zone: 'b' } } });
    expect([...(await having(3))]).toEqual(Array.from({ length: 20 }, (_, index) => 20 + index));
    expect((await having(1)).size).toBe(20);
    await first.rollback(1);
    expect((await having(1)).size).toBe(40);
    await first.publish({ limit: 4 }, { to: { share: 0 } });
    expect((await having(4)).size).toBe(0);
    await first.publish({});
    expect((await having(4)).size).toBe(40);
    await expect(first.publish({}, { to: { share: 2 } })).rejects.toThrow(/to.share/);
    await Promise.all(fleet.map((one) => one.close()));
  });

  it('tells watchers which keys changed, with the latest version for a slow one', async () => {
    const { runtime, open } = world();
    await using config = await open();
    const changes = config.watch()[Symbol.asyncIterator]();
    const first = changes.next();
    await config.publish({ limit: 1 });
    await runtime.runUntil(() => config.status.version === 1);
    expect((await first).value).toEqual({ version: 1, changed: ['limit'] });
    await config.publish({ limit: 2 });
    await config.publish({ greeting: { text: 'Hi' } });
    await runtime.runUntil(() => config.status.version === 3);
    expect((await changes.next()).value).toEqual({ version: 3, changed: ['limit', 'greeting'] });
    const last = changes.next();
    await config.close();
    expect((await last).done).toBe(true);
  });

  it('keeps the last good value where another version of a service published what does not fit', async () => {
    const { runtime, open, backend, errors } = world();
    await using config = await open();
    await config.publish({ limit: 5 });
    const newer = await openConfig({
      backend,
      namespace: 'shop',
      schemas: { limit: z.string().default('') },
      runtime,
      onError: () => undefined,
    });
    await newer.publish({ limit: 'unlimited' });
    await runtime.runUntil(() => config.status.version === 2);
    expect(config.get('limit')).toBe(5);
    expect(errors).toEqual([expect.stringMatching(/version 2 of shop does not fit.*limit: /)]);
    await newer.close();
  });

  it('keeps secrets encrypted wherever they are stored, and reads them with the old key and the new one', async () => {
    const copy = memoryCopy();
    const { runtime, backend } = world();
    const errors: string[] = [];
    const secret = 'hunter2';
    const [old, fresh] = [Buffer.alloc(32, 1), Buffer.alloc(32, 2).toString('base64')];
    const openWith = (...keys: (string | Uint8Array)[]) =>
      openConfig({
        backend,
        runtime,
        copy,
        namespace: 'shop',
        schemas: { password: z.string().max(10).default('') },
        secrets: { names: ['password'], keys },
        onError: ({ message }) => errors.push(message),
      });
    await using config = await openWith(old);
    await config.publish({ password: secret });
    await runtime.runUntil(() => config.get('password') === secret);
    const stored = JSON.stringify([await backend.get(''), await config.history(), copy.text]);
    expect(stored).toContain('$secret');
    expect(stored).not.toContain(secret);

    await using rotated = await openWith(fresh, old);
    expect(rotated.get('password')).toBe(secret);
    await rotated.publish({ password: 'hunter3' });
    await runtime.runUntil(() => errors.length > 0);
    expect(errors).toEqual([expect.stringMatching(/password is encrypted with a key that this service/)]);
    expect(config.get('password')).toBe(secret);
    await expect(config.publish({ password: 'much too long' })).rejects.toThrow(
      /password: does not fit its schema$/,
    );
    await expect(openWith('short')).rejects.toThrow(/keys of 32 bytes/);
  });

  it('does not start without a value that has no default, and says which', async () => {
    const { runtime, backend } = world();
    const opening = openConfig({ backend, namespace: 'shop', schemas: { url: z.string() }, runtime });
    await expect(opening).rejects.toThrow(/url of shop has no value/);
  });
});

describe('while the backend is away', () => {
  it('a service starts from its last copy, says how stale it is, and catches up', async () => {
    const copy = memoryCopy();
    const { runtime, backend, open } = world(copy);
    const before = await open();
    await before.publish({ limit: 7 });
    await runtime.runUntil(() => copy.text?.includes('7') === true);
    await before.close();

    backend.away = true;
    await runtime.advance(60_000);
    const config = await during(runtime, open());
    expect(config.get('limit')).toBe(7);
    expect(config.status.source).toBe('copy');
    expect(config.status.staleMs).toBeGreaterThanOrEqual(60_000);
    await expect(config.publish({ limit: 8 })).rejects.toThrow('away');

    backend.away = false;
    await runtime.runUntil(() => config.status.source === 'live');
    expect(config.status.staleMs).toBeLessThan(1_000);
    await config.close();
  });

  it('a first start fails in time, with the cause', async () => {
    const { runtime, backend, open } = world();
    backend.away = true;
    await expect(during(runtime, open())).rejects.toMatchObject({
      code: 'CONFIG_UNREACHABLE',
      message: expect.stringMatching(/could not be read \(.*away\)/),
      cause: new Error('away'),
    });
  });
});
