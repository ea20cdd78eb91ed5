// @tier slow
import { type ClaimRequest, createLocks, LockLostError, type Locks } from '@quorate/distributed-lock';
import { checkLockHistory, lockConformance, LockHistory } from '@quorate/distributed-lock/conformance';
import { etcdBackend, type EtcdBackendOptions, etcdCapabilities } from '@quorate/distributed-lock/etcd';
import { type Runtime, sleep, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { type Instance, isolated, service } from '@quorate/testing';
import { Etcd3 } from 'etcd3';
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { guardedPut } from './etcd-worlds.js';
import { holderFaults } from './holder-faults.js';
import { SeveringProxy } from './severing-proxy.js';

let worlds = 0;

lockConformance({
  name: 'locks in etcd',
  capabilities: etcdCapabilities,
  async setup() {
    const url = await service('etcd');
    const fences = new Map<string, number>();
    const clients: Etcd3[] = [];
    const prefix = `kit-${String(process.pid)}-${String(++worlds)}/`;
    return {
      runtime: systemRuntime,
      client() {
        const client = new Etcd3({ hosts: url });
        clients.push(client);
        return etcdBackend({ client, prefix });
      },
      crash: (client) => client.close(),
      guarded(key, fence) {
        const accepted = fence >= (fences.get(key) ?? 0);
        if (accepted) fences.set(key, fence);
        return Promise.resolve(accepted);
      },
      teardown() {
        for (const client of clients) client.close();
        return Promise.resolve();
      },
    };
  },
  runner: { describe, it },
  impossible: { restart: 'the server is shared; the tests below restart one of their own' },
  leaseMs: 2_000,
});

/** A port that leads to a server, until it is cut. */
async function severable(url: string) {
  const { hostname, port } = new URL(url);
  const sockets = new Set<Socket>();
  let cut = false;
  const server = createServer((near) => {
    if (cut) {
      near.destroy();
      return;
    }
    const far = connect(Number(port), hostname);
    for (const [one, other] of [
      [near, far],
      [far, near],
    ] as const) {
      sockets.add(one);
      one.pipe(other);
      one.on('error', () => other.destroy());
      one.on('close', () => {
        sockets.delete(one);
        other.destroy();
      });
    }
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = server.address();
  if (address === null || typeof address === 'string') throw new Error('no port');
  return {
    url: `http://127.0.0.1:${String(address.port)}`,
    sever(): void {
      cut = true;
      for (const socket of sockets) socket.destroy();
    },
    restore(): void {
      cut = false;
    },
    async close(): Promise<void> {
      for (const socket of sockets) socket.destroy();
      server.close();
      await once(server, 'close');
    },
  };
}

/** A client with some of its calls replaced. */
function clientWith(
  client: Etcd3,
  { kv = {}, leaseClient = {} }: { kv?: Partial<Etcd3['kv']>; leaseClient?: Partial<Etcd3['leaseClient']> },
): EtcdBackendOptions['client'] {
  const over = <T extends object>(inner: T, calls: Partial<T>): T =>
    Object.assign(Object.create(inner) as T, calls);
  return {
    kv: over(client.kv, kv),
    leaseClient: over(client.leaseClient, leaseClient),
    watch: () => client.watch(),
  };
}

describe('a lost reply of etcd', () => {
  it('does not block its own retry, and costs no lock that was handed out', async () => {
    const url = await service('etcd');
    await using proxy = await SeveringProxy.to(Number(new URL(url).port));
    const client = new Etcd3({ hosts: `http://127.0.0.1:${String(proxy.port)}` });
    // The lease is revoked only after the claim was granted.
    let granted: () => void = () => undefined;
    let known = Promise.resolve();
    const leaseRevoke: Etcd3['leaseClient']['leaseRevoke'] = async (request) => {
      await known;
      return client.leaseClient.leaseRevoke(request);
    };
    const options = {
      client: clientWith(client, { leaseClient: { leaseRevoke } }),
      prefix: `lost-${String(process.pid)}/`,
    };
    for (const acquire of ['acquire', 'tryAcquire'] as const) {
      const locks = createLocks(etcdBackend(options), { leaseMs: 10_000 });
      await (await locks.acquire('warm')).release();
      known = new Promise((resolve) => (granted = resolve));
      const severed = proxy.sever(acquire, 'answer');
      const lease = await locks[acquire](acquire);
      await severed;
      granted();
      // A lease that is requested after the others comes back after them.
      await (await locks.acquire('behind')).release();
      expect((await locks.inspect(acquire)).holders).toMatchObject([
        { owner: lease?.owner, fence: lease?.fence },
      ]);
      expect(await lease?.release()).toBe('released');
      await locks.close();
    }
    client.close();
  });

  it('never leads to two holders or a leaked lock, however many replies are lost', async () => {
    const url = await service('etcd');
    const prefix = `flapping-${String(process.pid)}/`;
    const history = new LockHistory();
    const proxies = await Promise.all([1, 2, 3, 4].map(() => SeveringProxy.to(Number(new URL(url).port))));
    await Promise.all(
      proxies.map(async (proxy) => {
        const client = new Etcd3({ hosts: `http://127.0.0.1:${String(proxy.port)}` });
        const backend = history.backend(etcdBackend({ client, prefix }));
        const locks = createLocks(backend, { leaseMs: 10_000, attempts: 1_000 });
        for (let turn = 0; turn < 5; turn++) {
          // The answer to the claim, and that to the release.
          let severed = proxy.sever('flapping', 'answer');
          await locks.using('flapping', async (_, lease) => {
            history.entered(lease);
            await severed;
            expect((await locks.inspect('flapping')).holders).toMatchObject([{ owner: lease.owner }]);
            history.left(lease);
            severed = proxy.sever('flapping', 'answer');
          });
          await severed;
        }
        await locks.close();
        client.close();
        await proxy[Symbol.asyncDispose]();
      }),
    );
    // A claim whose answer was lost may learn of its place after later ones.
    expect(checkLockHistory(history.events, { ...etcdCapabilities, fifo: false })).toEqual([]);
    const client = new Etcd3({ hosts: url });
    expect(await client.getAll().prefix(prefix).keys()).toEqual([]);
    client.close();
  });

  it('to a release does not count as a lost lock', async () => {
    const url = await service('etcd');
    await using proxy = await SeveringProxy.to(Number(new URL(url).port));
    const client = new Etcd3({ hosts: `http://127.0.0.1:${String(proxy.port)}` });
    const prefix = `released-${String(process.pid)}/`;
    const locks = createLocks(etcdBackend({ client, prefix }), { leaseMs: 10_000 });
    const lease = await locks.acquire('given-back');
    let severed = proxy.sever('given-back', 'answer');
    expect(await lease.release()).toBe('released');
    await severed;
    const result = locks.using('given-back', () => {
      severed = proxy.sever('given-back', 'answer');
      return 'done';
    });
    expect(await result).toBe('done');
    await severed;
    expect(await locks.inspect('given-back')).toEqual({ holders: [], waiting: 0 });
    await locks.close();
    client.close();
  });

  it.each(['claim', 'renew'] as const)(
    'of a %s that was given up takes nothing from the one that took its place',
    async (repeated) => {
      const client = new Etcd3({ hosts: await service('etcd') });
      const prefix = `given-up-${repeated}-${String(process.pid)}/`;
      let committed: () => void = () => undefined;
      let reply: Promise<never> | undefined;
      const txn: Etcd3['kv']['txn'] = async (asked) => {
        const response = await client.kv.txn(asked);
        if (reply === undefined || asked.success?.[0]?.request_put === undefined) return response;
        const lost = reply;
        reply = undefined;
        committed();
        return lost;
      };
      // On a clock that stands still, the request is not sent a second time.
      const runtime = createVirtualRuntime();
      const backend = etcdBackend({ client: clientWith(client, { kv: { txn } }), prefix, runtime });
      const request: ClaimRequest = {
        ...{ key: 'k', owner: 'me', permits: 1, total: 1, leaseMs: 10_000, wait: true },
        mode: 'exclusive',
      };
      const call = { signal: new AbortController().signal, waitMs: 0 };
      const none = { changed: () => undefined, lost: () => undefined };
      const claim = (): Promise<unknown> => backend.claim(request, call, none);
      // Renews for longer, so that the key moves to a longer lease.
      const renew = (): Promise<unknown> => backend.renew(request, 20_000, call);
      if (repeated === 'renew') await claim();
      const make = repeated === 'claim' ? claim : renew;
      let lose: (error: Error) => void = () => undefined;
      reply = new Promise((_, reject) => (lose = reject));
      const done = new Promise<void>((resolve) => (committed = resolve));
      const first = make();
      await done;
      expect(await make()).toMatchObject({ state: repeated === 'claim' ? 'granted' : 'held' });
      lose(new Error('the connection was lost'));
      await expect(first).rejects.toThrow('the connection was lost');
      // This also waits for its work in the background.
      await backend.close();
      const other = etcdBackend({ client, prefix });
      expect(await other.inspect?.('k', call)).toMatchObject({ holders: [{ owner: 'me' }] });
      expect(await other.release(request, call)).toBe('released');
      await other.close();
      client.close();
    },
  );
});

it('a renewal that is overtaken by a longer one does not lose the lock', async () => {
  const client = new Etcd3({ hosts: await service('etcd') });
  let seen: () => void = () => undefined;
  let overtaken: Promise<void> | undefined;
  const txn: Etcd3['kv']['txn'] = async (asked) => {
    const response = await client.kv.txn(asked);
    const until = overtaken;
    overtaken = undefined;
    if (until !== undefined) seen();
    await until;
    return response;
  };
  const prefix = `overtaken-${String(process.pid)}/`;
  const locks = createLocks(etcdBackend({ client: clientWith(client, { kv: { txn } }), prefix }), {
    ...{ leaseMs: 10_000, renew: false },
  });
  const lease = await locks.acquire('k');
  let goOn: () => void = () => undefined;
  overtaken = new Promise((resolve) => (goOn = resolve));
  const looked = new Promise<void>((resolve) => (seen = resolve));
  const slow = lease.extend();
  await looked;
  await lease.extend(20_000);
  // Everything that this revoked is gone when the next lock is granted.
  await (await locks.acquire('behind')).release();
  goOn();
  await slow;
  expect(await lease.release()).toBe('released');
  await locks.close();
  client.close();
});

describe('on an etcd of their own', () => {
  let server: Instance;
  let client: Etcd3;
  beforeAll(async () => {
    server = await isolated('etcd');
    client = new Etcd3({ hosts: server.url });
  });
  afterAll(async () => {
    client.close();
    await server.stop();
  });
  holderFaults(() => ({
    backend: 'etcd',
    url: server.url,
    connect: () => etcdBackend({ client }),
    guarded: (key, fence) => guardedPut(client, key, fence),
  }));
});

describe('locks in an etcd that fails', () => {
  it('a restart after SIGKILL keeps what is held, the queue and the fences', async () => {
    await using server = await isolated('etcd');
    const client = new Etcd3({ hosts: server.url });
    const history = new LockHistory();
    const locks = [0, 1].map(() =>
      createLocks(history.backend(etcdBackend({ client })), { leaseMs: 60_000, attempts: 20 }),
    );
    const [one, two] = locks as [(typeof locks)[0], (typeof locks)[0]];
    const first = await one.acquire('k');
    history.entered(first);
    const next = two.acquire('k');
    await until(async () => (await one.inspect('k')).waiting === 1);
    await server.kill();
    await server.restart();
    // The client connects again after a pause of its own, and an extension is tried once.
    await expect.poll(() => client.get('connected').string()).toBeNull();
    await first.extend();
    expect((await one.inspect('k')).holders).toMatchObject([{ owner: first.owner, fence: first.fence }]);
    history.left(first);
    expect(await first.release()).toBe('released');
    const second = await next;
    expect(second.fence).toBeGreaterThan(first.fence);
    await second.release();
    expect(checkLockHistory(history.events, etcdCapabilities)).toEqual([]);
    await Promise.all(locks.map((each) => each.close()));
    client.close();
  });

  it('a watch that etcd ends, because its next revision was compacted, is followed by another', async () => {
    await using server = await isolated('etcd');
    const client = new Etcd3({ hosts: server.url });
    const locks = createLocks(etcdBackend({ client, prefix: 'compacted/' }), { leaseMs: 60_000 });
    const lease = await locks.acquire('k');
    // The lock is watched after a second, from the revision at which it was granted.
    for (let count = 0; count < 3; count++) await client.put('other').value(String(count));
    const { header } = await client.kv.range({ key: Buffer.from('other') });
    await client.kv.compact({ revision: header.revision, physical: true });
    await sleep(systemRuntime, 1_500);
    const lost = once(lease.signal, 'abort');
    await client.delete().prefix('compacted/');
    await lost;
    expect(lease.signal.reason).toMatchObject({ code: 'LOCK_LOST', reason: 'session' });
    await locks.close();
    client.close();
  });

  it('a waiting claim whose watch was compacted while it was disconnected is still granted', async () => {
    await using server = await isolated('etcd');
    await using proxy = await SeveringProxy.to(server.port);
    const near = new Etcd3({ hosts: server.url });
    const far = new Etcd3({ hosts: `http://127.0.0.1:${String(proxy.port)}` });
    // Without polls, only the watch can tell of the grant.
    const unhurried: Runtime = {
      ...systemRuntime,
      setTimer: (delayMs, run, options) =>
        systemRuntime.setTimer(delayMs > 3_000 ? 600_000 : delayMs, run, options),
    };
    const holder = createLocks(etcdBackend({ client: near }), { leaseMs: 60_000 });
    const waiter = createLocks(etcdBackend({ client: far }), { leaseMs: 60_000, runtime: unhurried });
    const held = await holder.acquire('k');
    const next = waiter.acquire('k');
    await until(async () => (await holder.inspect('k')).waiting === 1);
    await near.put('cut-here').value('1');
    const cut = proxy.sever('cut-here', 'answer');
    await far
      .get('cut-here')
      .string()
      .catch(() => undefined);
    await cut;
    const { header } = await near.kv.range({ key: Buffer.from('cut-here') });
    await near.kv.compact({ revision: header.revision, physical: true });
    expect(await held.release()).toBe('released');
    expect(await (await next).release()).toBe('released');
    await Promise.all([holder.close(), waiter.close()]);
    near.close();
    far.close();
  });

  it('a lease that is revoked from outside is a lost lock, and the next one gets it', async () => {
    const client = new Etcd3({ hosts: await service('etcd') });
    const prefix = `revoked-${String(process.pid)}/`;
    const locks = createLocks(etcdBackend({ client, prefix }), { leaseMs: 30_000 });
    const lease = await locks.acquire('k');
    const next = locks.acquire('k');
    const [key] = await client.getAll().prefix(prefix).sort('Create', 'Ascend').keys();
    const { kvs } = await client.kv.range({ key: Buffer.from(key ?? '') });
    await client.leaseClient.leaseRevoke({ ID: kvs[0]?.lease ?? '' });
    const second = await next;
    await new Promise((resolve) => {
      if (lease.signal.aborted) resolve(undefined);
      else lease.signal.addEventListener('abort', resolve);
    });
    expect(lease.signal.reason).toBeInstanceOf(LockLostError);
    expect(await lease.release()).toBe('lost');
    expect(second.held).toBe(true);
    expect(second.fence).toBeGreaterThan(lease.fence);
    await locks.close();
    client.close();
  });

  it('the holder of a revoked lock is notified at once', async () => {
    const client = new Etcd3({ hosts: await service('etcd') });
    const prefix = `told-${String(process.pid)}/`;
    // The watch of a held lock begins before the loss, or after it and then looks back.
    const early: Runtime = {
      now: () => systemRuntime.now(),
      monotonic: () => systemRuntime.monotonic(),
      random: () => systemRuntime.random(),
      randomBytes: (size) => systemRuntime.randomBytes(size),
      setTimer: (_, run, options) => systemRuntime.setTimer(0, run, options),
    };
    const [locks, watched] = [systemRuntime, early].map((runtime) =>
      createLocks(etcdBackend({ client, prefix, runtime }), { leaseMs: 600_000, renew: false }),
    ) as [Locks, Locks];
    for (const by of [locks, watched]) {
      for (const gone of ['revoked', 'deleted']) {
        const lease = await by.acquire('k');
        const aborted = once(lease.signal, 'abort');
        const [key = ''] = await client.getAll().prefix(prefix).keys();
        const { kvs } = await client.kv.range({ key: Buffer.from(key) });
        if (gone === 'deleted') await client.delete().key(key);
        else await client.leaseClient.leaseRevoke({ ID: kvs[0]?.lease ?? '' });
        await aborted;
        expect(lease.signal.reason).toMatchObject({ code: 'LOCK_LOST', reason: 'session' });
        expect(lease.held).toBe(false);
        expect(await lease.release()).toBe('lost');
      }
    }
    // A holder that releases its lock itself gets no notification.
    const kept = await watched.acquire('k');
    expect(await kept.release()).toBe('released');
    expect(kept.signal.aborted).toBe(false);
    await locks.close();
    await watched.close();
    client.close();
  });

  it('a holder that is cut off loses the lock by its own clock, before the next one has it', async () => {
    const url = await service('etcd');
    const line = await severable(url);
    const [far, near] = [new Etcd3({ hosts: line.url }), new Etcd3({ hosts: url })];
    const prefix = `severed-${String(process.pid)}/`;
    const cutOff = createLocks(etcdBackend({ client: far, prefix }), { leaseMs: 2_000, attempts: 20 });
    const others = createLocks(etcdBackend({ client: near, prefix }), { leaseMs: 30_000 });
    const lease = await cutOff.acquire('k');
    let lostAtMs = Number.NaN;
    lease.signal.addEventListener('abort', () => (lostAtMs = systemRuntime.monotonic()));
    line.sever();
    const next = await others.acquire('k');
    expect(lease.held).toBe(false);
    expect(lostAtMs).toBeLessThanOrEqual(systemRuntime.monotonic());
    expect(next.fence).toBeGreaterThan(lease.fence);
    line.restore();
    expect(await lease.release().catch(() => 'lost')).toBe('lost');
    expect((await others.inspect('k')).holders).toMatchObject([{ owner: next.owner }]);
    await others.close();
    await cutOff.close();
    far.close();
    near.close();
    await line.close();
  });

  it('refuses an invalid client or prefix', async () => {
    expect(() => etcdBackend({ client: undefined as never })).toThrow(/client must be an Etcd3/);
    const client = new Etcd3({ hosts: await service('etcd') });
    expect(() => etcdBackend({ client, prefix: '' })).toThrow(/prefix must be a string/);
    client.close();
  });
});

async function until(done: () => Promise<boolean>): Promise<void> {
  while (!(await done())) await sleep(systemRuntime, 20);
}
