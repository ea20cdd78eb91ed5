import { setImmediate } from 'node:timers/promises';
import { type Backend, openConfig, type WatchEvent } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { deferred } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { during } from './during.js';

/** Rejects if the call waits for any timer. */
function atOnce<T>(call: Promise<T>): Promise<T> {
  return Promise.race([
    call,
    setImmediate().then(() => Promise.reject(new Error('the call is still waiting'))),
  ]);
}

async function world() {
  const runtime = createVirtualRuntime();
  const store = memoryBackend({ runtime });
  const watch = { deliver: (event: WatchEvent) => Promise.resolve(event) };
  const backend: Backend = {
    ...store,
    async *watch(...call) {
      for await (const event of store.watch(...call)) yield await watch.deliver(event);
    },
  };
  const schemas = { limit: z.number().default(0) };
  const config = await openConfig({ backend, runtime, namespace: 'shop', schemas, onError: () => undefined });
  onTestFinished(() => config.close());
  await runtime.advance(1);
  return { runtime, config, watch };
}

it('every call that makes a release resolves with it in force', async () => {
  const { config } = await world();
  for (const [call, limit] of [
    [() => config.publish({ limit: 1 }), 1],
    [() => config.unset(['limit']), 0],
    [() => config.rollback(1), 1],
    [() => config.publish({ limit: 2 }, { to: { share: 0 } }), 1],
    [() => config.widen('limit', { share: 1 }), 2],
    [() => config.abort('limit'), 1],
    [() => config.rollback(4), 1],
    [() => config.promote('limit'), 2],
    [() => config.saveDraft('next', { limit: 3 }).then(() => config.publishDraft('next')), 3],
    [() => config.reconcile('store'), 3],
  ] as const) {
    const { version } = await atOnce(call());
    expect([config.status.version, config.get('limit')]).toEqual([version, limit]);
  }
});

it('a watch yields a release that came before its first read, and its listener may publish', async () => {
  const { config } = await world();
  const changes = config.watch();
  await atOnce(config.publish({ limit: 1 }));
  const seen = [];
  for await (const { version } of changes) {
    if (seen.push(version) === 3) break;
    await atOnce(config.publish({ limit: config.get('limit') + 1 }));
  }
  expect([seen, config.get('limit')]).toEqual([[1, 2, 3], 3]);
});

it('waits a second for a silent watch, and not beyond a close', async () => {
  const { config, runtime, watch } = await world();
  watch.deliver = () => deferred<WatchEvent>().promise;
  const startedAt = runtime.monotonic();
  await during(runtime, config.publish({ limit: 1 }));
  expect(runtime.monotonic() - startedAt).toBe(1_000);
  const publishing = config.publish({ limit: 2 });
  await runtime.advance(10);
  await config.close();
  expect((await atOnce(publishing)).version).toBe(2);
  expect((await atOnce(config.publish({ limit: 3 }))).version).toBe(3);
});

it('waits neither for a watch that fails, nor for its backoff once the store is back', async () => {
  const { config, watch } = await world();
  const { deliver } = watch;
  watch.deliver = () => Promise.reject(new Error('away'));
  for (const limit of [1, 2]) await atOnce(config.publish({ limit }));
  expect(config.get('limit')).toBe(0);
  watch.deliver = deliver;
  await atOnce(config.publish({ limit: 3 }));
  expect(config.get('limit')).toBe(3);
});

it('does not wait for a release that it refuses, but does for one that ends a refusal', async () => {
  const { config, watch } = await world();
  const { deliver } = watch;
  await atOnce(config.publish({ limit: 1 }));
  watch.deliver = ({ revision }) => Promise.resolve({ type: 'resync', revision, entries: [] });
  await atOnce(config.publish({ limit: 2 }));
  expect(config.status).toMatchObject({ version: 1, source: 'copy' });
  watch.deliver = deliver;
  await atOnce(config.publish({ limit: 3 }));
  expect(config.status).toMatchObject({ version: 3, source: 'live' });
});

type Shop = Awaited<ReturnType<typeof world>>['config'];
const nextChange = (config: Shop) => config.watch()[Symbol.asyncIterator]().next();

it.each(['no', 'a quick', 'a busy'])(
  'a watch directly after a publish yields that release, beside %s listener',
  async (listener) => {
    const { config } = await world();
    const listen = async () => {
      for await (const { changed } of config.watch()) {
        for (const key of changed) config.get(key);
        if (listener === 'a busy') await setImmediate();
      }
    };
    if (listener !== 'no') void listen();
    if (listener === 'a busy') await setImmediate();
    for (const call of [
      () => config.publish({ limit: 1 }),
      () => config.unset(['limit']),
      () => config.rollback(1),
    ]) {
      const { version } = await call();
      expect((await atOnce(nextChange(config))).value).toEqual({ version, changed: ['limit'] });
    }
  },
);

it.each<[string, (config: Shop) => Promise<unknown>]>([
  ['waited for something else', (config) => config.publish({ limit: 1 }).then(() => setImmediate())],
  ['read the value', (config) => config.publish({ limit: 1 }).then(() => config.get('limit'))],
  ['read the status', (config) => config.publish({ limit: 1 }).then(() => config.status)],
  ['watched before', (config) => Promise.all([nextChange(config), config.publish({ limit: 1 })])],
  ['watched afterwards', (config) => config.publish({ limit: 1 }).then(() => atOnce(nextChange(config)))],
  [
    'read the releases',
    (config) => config.publish({ limit: 1 }).then(() => config.releases(0)[Symbol.asyncIterator]().next()),
  ],
])('a watch yields no earlier release to a publisher that has %s', async (_, publish) => {
  const { config } = await world();
  await publish(config);
  const change = nextChange(config);
  await config.publish({ limit: 2 });
  expect((await change).value).toEqual({ version: 2, changed: ['limit'] });
});
