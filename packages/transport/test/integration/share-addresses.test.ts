import { createMemoryNetwork, createTransport, shareAddresses } from '@quorate/transport';
import { createTcpLink, type TcpLinkOptions } from '@quorate/transport/tcp';
import { expect, it, onTestFinished, vi } from 'vitest';
import { SECRET } from './tcp-nodes.js';

const PATIENT = { timeout: 30_000 };

async function start(self: string, members: readonly string[], options: Partial<TcpLinkOptions> = {}) {
  const link = createTcpLink({
    self,
    clusterId: 'test',
    listen: { port: 0 },
    auth: { secret: SECRET },
    ...options,
  });
  const transport = createTransport(link);
  await transport.start();
  const sharing = shareAddresses(transport, { channel: 'group', members: () => members });
  const close = (): Promise<void> => {
    sharing?.stop();
    return transport.close({ drainMs: 0 });
  };
  onTestFinished(close);
  const connected = (): string[] =>
    transport
      .peers()
      .flatMap(({ id, up }) => (up ? [id] : []))
      .sort();
  return { link, transport, connected, close, address: transport.addresses?.get(self) ?? '' };
}

it('connects members that only list a third, and stops dialling a node that has left', async () => {
  const members = ['a', 'b', 'c'];
  const a = await start('a', members);
  const peers = { a: a.address };
  const [b, c] = await Promise.all([start('b', members, { peers }), start('c', members, { peers })]);
  await vi.waitFor(
    () =>
      expect([b.connected(), c.connected()]).toEqual([
        ['a', 'c'],
        ['a', 'b'],
      ]),
    PATIENT,
  );
  b.link.setPeers(peers);
  expect(b.connected()).toEqual(['a', 'c']);

  members.pop();
  await c.close();
  await vi.waitFor(() => expect(a.transport.peers().map(({ id }) => id)).toEqual(['b']), PATIENT);
  await vi.waitFor(() => expect(b.transport.peers().map(({ id }) => id)).toEqual(['a']), PATIENT);
});

it('completes the address of a node that listens on all interfaces, and keeps listed addresses', async () => {
  const a = await start('a', []);
  const b = await start('b', [], { peers: { a: a.address, b: 'b.internal:7000' } });
  expect(b.address).toBe('b.internal:7000');
  await vi.waitFor(() => expect(a.connected()).toEqual(['b']), PATIENT);
  const port = String(b.link.address()?.port);
  a.link.addresses?.learn('b', `0.0.0.0:${port}`);
  expect(a.link.addresses?.get('b')).toBe(`127.0.0.1:${port}`);
  a.link.addresses?.forget('b');
  a.link.addresses?.learn('b', 'no address');
  expect([a.link.addresses?.get('b'), a.connected()]).toEqual([undefined, ['b']]);
  b.link.addresses?.learn('a', `127.0.0.1:${port}`);
  expect(b.link.addresses?.get('a')).toBe(a.address);
});

it('does nothing on a link without addresses', () => {
  const transport = createTransport(createMemoryNetwork().link('a'));
  expect(shareAddresses(transport, { channel: 'group', members: () => ['a'] })).toBeUndefined();
});
