// When `QuorateClient` reads the data that it sends. An observable of `send` makes a new request for each subscription.
import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { ClientProxy } from '@nestjs/microservices';
import { QuorateClient, QuorateServer } from '@quorate/nestjs/microservices';
import { createMemoryNetwork, createTransport, toJson } from '@quorate/transport';
import { concat, defer, firstValueFrom, lastValueFrom, of, retry, tap } from 'rxjs';
import { afterEach, expect, it, onTestFinished, vi } from 'vitest';

afterEach(() => vi.restoreAllMocks());

async function connected(Client = QuorateClient) {
  const network = createMemoryNetwork();
  const [caller, served] = ['shop', 'stock'].map((name) => createTransport(network.link(name)));
  for (const transport of [caller, served]) onTestFinished(() => transport.close());
  const events: unknown[] = [];
  const server = new QuorateServer(served);
  server.addHandler('echo', (data) => Promise.resolve(data));
  server.addHandler('check', ({ token }) =>
    token === 'fresh' ? Promise.resolve('accepted') : Promise.reject(new Error('the token has expired')),
  );
  server.addHandler('event', (data) => Promise.resolve(events.push(data)), true);
  await new Promise((resolve) => server.listen(resolve));
  return { client: new Client({ transport: caller, to: 'stock', timeoutMs: 30_000 }), events, served };
}

it('refuses an option that it does not know', () => {
  const transport = createTransport(createMemoryNetwork().link('shop'));
  onTestFinished(() => transport.close());
  expect(() => new QuorateClient({ transport, to: 'stock', timeout: 1_000 })).toThrow(
    'did you mean timeoutMs?',
  );
});

it('sends what a reused object held at each subscription to send, and at each call of emit', async () => {
  const { client, events } = await connected();
  const data = { page: 0 };
  const answers = [1, 2, 3].map((page) => {
    data.page = page;
    client.emit('event', data);
    return firstValueFrom(client.send('echo', data));
  });
  const pages = [{ page: 1 }, { page: 2 }, { page: 3 }];
  expect(await Promise.all(answers)).toEqual(pages);
  await vi.waitFor(() => expect(events).toEqual(pages));
});

it('reads the data again for a second subscription', async () => {
  const { client } = await connected();
  const data = { page: 1 };
  const page = client.send('echo', data);
  expect(await firstValueFrom(page)).toEqual({ page: 1 });
  data.page = 2;
  expect(await firstValueFrom(page)).toEqual({ page: 2 });
});

it('sends a renewed token with a retry', async () => {
  const { client } = await connected();
  const request = { token: 'expired' };
  const renew = defer(() => of((request.token = 'fresh')));
  const answer = client.send('check', request).pipe(retry({ count: 1, delay: () => renew }));
  expect(await firstValueFrom(answer)).toBe('accepted');
});

it('sends what an earlier observable has filled in', async () => {
  const { client } = await connected();
  const request = { token: '' };
  const login = of('fresh').pipe(tap((token) => (request.token = token)));
  expect(await lastValueFrom(concat(login, client.send('check', request)))).toBe('accepted');
});

const encoded = (packet) => ({
  ...packet,
  data: { ms: packet.data.at.getTime(), tags: [...packet.data.tags] },
});
const typed = () => ({ at: new Date(5), tags: new Set(['new']) });

it('gives the original data to a subclass that encodes requests', async () => {
  const { client } = await connected(
    class extends QuorateClient {
      override publish(packet, callback) {
        return super.publish(encoded(packet), callback);
      }
    },
  );
  expect(await firstValueFrom(client.send('echo', typed()))).toEqual({ ms: 5, tags: ['new'] });
});

it('gives the original data to a subclass that encodes events', async () => {
  const { client, events } = await connected(
    class extends QuorateClient {
      override dispatchEvent(packet) {
        return super.dispatchEvent(encoded(packet));
      }
    },
  );
  await firstValueFrom(client.emit('event', typed()));
  await vi.waitFor(() => expect(events).toEqual([{ ms: 5, tags: ['new'] }]));
});

it('gives the original data to a subclass that encodes its packets', async () => {
  const { client, events } = await connected(
    class extends QuorateClient {
      override createPacket(pattern, data) {
        return encoded(super.createPacket(pattern, data));
      }
    },
  );
  expect(await firstValueFrom(client.send('echo', typed()))).toEqual({ ms: 5, tags: ['new'] });
  await firstValueFrom(client.emit('event', typed()));
  await vi.waitFor(() => expect(events).toEqual([{ ms: 5, tags: ['new'] }]));
});

it('gives the original data to a dispatch hook', async () => {
  const { client } = await connected();
  const [data, seen] = [{ at: new Date(5) }, [] as unknown[]];
  client.setOnDispatchHook((packet) => seen.push(packet.data));
  await firstValueFrom(client.send('echo', data));
  await firstValueFrom(client.emit('event', data));
  expect(seen).toEqual([data, data]);
});

it('gives the original data to a hook that is set between send and the subscription', async () => {
  const { client } = await connected();
  const answer = client.send('echo', { at: new Date(5) });
  client.setOnDispatchHook((packet) => (packet.metadata = { ms: packet.data.at.getTime() }));
  expect(await firstValueFrom(answer)).toEqual({ at: new Date(5).toJSON() });
});

it('gives the original data to a spy that is set between send and the subscription', async () => {
  const { client } = await connected();
  const data = { at: new Date(5) };
  const answer = client.send('echo', data);
  const publish = vi.spyOn(client, 'publish');
  await firstValueFrom(answer);
  expect(publish.mock.calls[0][0].data).toBe(data);
});

it.each(['createPacket', 'publish', 'dispatchEvent'])(
  'gives the original data to a spy on %s of the prototype',
  async (name) => {
    const { client } = await connected();
    const data = { at: new Date(5) };
    const spy = vi.spyOn(QuorateClient.prototype, name);
    await firstValueFrom(client.send('echo', data));
    await firstValueFrom(client.emit('event', data));
    const seen = spy.mock.calls.map(([packet, given]) => (name === 'createPacket' ? given : packet.data));
    expect(new Set(seen)).toEqual(new Set([data]));
  },
);

it("calls a wrapper of Nest's send and emit in the caller's context, with the original data", async () => {
  const { client, events } = await connected();
  const tenant = new AsyncLocalStorage();
  for (const name of ['send', 'emit']) {
    const original = ClientProxy.prototype[name];
    vi.spyOn(ClientProxy.prototype, name).mockImplementation(function (pattern, data) {
      return original.call(this, pattern, { tags: [...data.tags], tenant: tenant.getStore() });
    });
  }
  const answer = tenant.run('acme', () => client.send('echo', typed()));
  tenant.run('acme', () => client.emit('event', typed()));
  expect(await firstValueFrom(answer)).toEqual({ tags: ['new'], tenant: 'acme' });
  await vi.waitFor(() => expect(events).toEqual([{ tags: ['new'], tenant: 'acme' }]));
});

it("calls a stub of Nest's send once, and returns what it returns", async () => {
  const { client } = await connected();
  const stubbed = of('stubbed');
  const send = vi.spyOn(ClientProxy.prototype, 'send').mockReturnValue(stubbed);
  expect(client.send('echo', { page: 1 })).toBe(stubbed);
  expect(send).toHaveBeenCalledOnce();
});

it("sends what a subclass's connect has filled in", async () => {
  const request = { token: '' };
  const { client, events } = await connected(
    class extends QuorateClient {
      override async connect() {
        await super.connect();
        request.token = 'fresh';
      }
    },
  );
  expect(await firstValueFrom(client.send('check', request))).toBe('accepted');
  request.token = '';
  client.emit('event', request);
  await vi.waitFor(() => expect(events).toEqual([{ token: 'fresh' }]));
});

it('works through a proxy of a client with bound methods', async () => {
  const { client, events } = await connected();
  for (const name of ['connect', 'publish', 'dispatchEvent']) client[name] = client[name].bind(client);
  const proxy = new Proxy(client, {});
  expect(await firstValueFrom(proxy.send('echo', { page: 1 }))).toEqual({ page: 1 });
  proxy.emit('event', { page: 2 });
  await vi.waitFor(() => expect(events).toEqual([{ page: 2 }]));
});

it('keeps every digit of a raw JSON number', async () => {
  const id = JSON.rawJSON('9007199254740993');
  const { client, served } = await connected();
  served.respond('text', ({ body }) => toJson({ response: Buffer.from(body).toString() }));
  expect(await firstValueFrom(client.send('text', { id }))).toBe('{"id":9007199254740993}');
});

it('sends data whose JSON is null, which Nest refuses as data', async () => {
  const { client } = await connected();
  expect(await firstValueFrom(client.send('echo', { toJSON: () => null }))).toBeNull();
});

it('reports data that JSON cannot hold through the observable', async () => {
  const { client } = await connected();
  for (const sent of [client.emit('event', { id: 1n }), client.send('echo', { id: 1n })])
    await expect(firstValueFrom(sent)).rejects.toThrow('BigInt');
});
