import { createTransport } from '@quorate/transport';
import { type Gossip, gossipEvents, joinGossip, udp } from '@quorate/transport/gossip';
import { createTcpLink } from '@quorate/transport/tcp';
import { createSocket } from 'node:dgram';
import { expect, it, onTestFinished } from 'vitest';

const secret = 'a secret for the tests of gossip';

async function join(self: string, seeds: readonly string[], more: object = {}): Promise<Gossip> {
  const gossip = await joinGossip({
    self,
    clusterId: 'udp-test',
    datagrams: udp({ port: 0 }),
    seeds,
    auth: { secret },
    periodMs: 100,
    joinTimeoutMs: 30_000,
    onError: () => undefined,
    ...more,
  });
  onTestFinished(() => gossip.close());
  return gossip;
}

it('nodes find each other over UDP, and connect their transports', async () => {
  const a = await join('a', []);
  const cluster = { clusterId: 'udp-test', auth: { secret } };
  const answers: string[] = [];
  for (const gossip of [a, await join('b', [a.address]), await join('c', [a.address])]) {
    const { self } = gossip;
    const link = createTcpLink({ self, listen: { port: 0 }, ...cluster });
    const transport = createTransport(link);
    onTestFinished(() => transport.close({ drainMs: 0 }));
    transport.respond('name', () => Buffer.from(self));
    transport.onPeer(({ type, peer }) => {
      if (type === 'down') return;
      void transport.request(peer, 'name', new Uint8Array(), { timeoutMs: 5_000 }).then((name) => {
        answers.push(`${self} ${Buffer.from(name).toString()}`);
      });
    });
    await transport.start();
    gossip.onChange(() => {
      link.setPeers(gossip.values('tcp'));
    });
    gossip.set('tcp', `127.0.0.1:${String(link.address()?.port)}`);
  }
  await expect.poll(() => answers.sort()).toEqual(['a b', 'a c', 'b a', 'b c', 'c a', 'c b']);
});

it('refuses strangers, other clusters and any bytes, says so, and goes on', async () => {
  const a = await join('a', []);
  const open = await join('open', [], { auth: 'none' });
  const refused: string[] = [];
  onTestFinished(gossipEvents.refused.subscribe(({ self, reason }) => refused.push(`${self} ${reason}`)));
  const stranger = createSocket('udp4');
  onTestFinished(() => void stranger.close());
  for (const { address } of [a, open])
    stranger.send(Buffer.from('hello'), Number(address.split(':')[1]), '127.0.0.1');
  const alone = [
    await join('wrong-secret', [a.address], {
      auth: { secret: 'another secret altogether' },
      joinTimeoutMs: 300,
    }),
    await join('other-cluster', [open.address], { auth: 'none', clusterId: 'other', joinTimeoutMs: 300 }),
  ];
  for (const one of alone) expect(one.members()).toHaveLength(1);
  await expect
    .poll(() => new Set(refused))
    .toEqual(new Set(['a authentication', 'open malformed', 'open cluster']));
  const b = await join('b', [a.address]);
  await expect.poll(() => a.members().length).toBe(2);
  expect(b.members()).toHaveLength(2);
});

it('rejects if the port is taken', async () => {
  const a = await join('a', []);
  const port = Number(a.address.split(':')[1]);
  await expect(join('b', [], { datagrams: udp({ port }) })).rejects.toMatchObject({ code: 'EADDRINUSE' });
  expect(() => udp({ port: 1, host: '0.0.0.0' })).toThrow(/advertise/);
});
