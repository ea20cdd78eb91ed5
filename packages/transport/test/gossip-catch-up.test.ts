import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { type Datagrams, type Gossip, joinGossip } from '@quorate/transport/gossip';
import { describe, expect, it } from 'vitest';

/** Nodes in virtual time. Each packet takes a millisecond, unless `network.drops` says that it is lost. */
function world(seed = 1) {
  const runtime = createVirtualRuntime({ seed });
  const receivers = new Map<string, (from: string, bytes: Uint8Array) => void>();
  const network: { drops: (from: string, to: string) => boolean } = { drops: () => false };
  const errors: Error[] = [];
  const datagrams = (name: string): Datagrams => ({
    maxBytes: 1_400,
    start: (receive) => (receivers.set(name, receive), Promise.resolve(`${name}:1`)),
    send: (address, bytes) => {
      const to = address.slice(0, -2);
      if (!network.drops(name, to)) runtime.setTimer(1, () => receivers.get(to)?.(`${name}:1`, bytes));
    },
    close: () => (receivers.delete(name), Promise.resolve()),
  });
  const join = async (...names: string[]): Promise<Gossip[]> => {
    const options = { clusterId: 'test', seeds: ['n0:1'], auth: 'none', runtime } as const;
    const onError = (error: Error) => errors.push(error);
    const joining = names.map((self) =>
      joinGossip({ ...options, self, datagrams: datagrams(self), onError }),
    );
    await runtime.advance(2_000);
    return Promise.all(joining);
  };
  return { runtime, network, errors, join };
}

const named = (count: number, prefix = 'n') => Array.from({ length: count }, (_, n) => `${prefix}${n}`);
const listed = (node: Gossip) => node.members().map(({ name }) => name);

describe('the end of an outage', () => {
  const outages = [1, 3].flatMap((away) => [12, 25, 33, 60].map((seconds) => [away, seconds]));

  it.each(outages)(
    'keeps the members that always reached each other listed: %i of 6 away for %i s',
    async (away, seconds) => {
      const { runtime, network, join } = world(seconds);
      const nodes = await join(...named(6));
      await runtime.advance(5_000);
      const side = (name: string) => Number(name[1]) < 6 - away;
      const dropped = new Set<string>();
      for (const node of nodes) {
        const neighbours = named(6).filter((name) => side(name) === side(node.self));
        node.onChange(() => {
          for (const name of neighbours) if (!listed(node).includes(name)) dropped.add(name);
        });
      }
      network.drops = (from, to) => side(from) !== side(to);
      await runtime.advance(seconds * 1_000);
      network.drops = () => false;
      await runtime.advance(65_000);
      expect([...dropped]).toEqual([]);
      for (const node of nodes) expect(listed(node).sort()).toEqual(named(6));
    },
  );

  it('brings back no member that has left or died meanwhile', async () => {
    const { runtime, network, join } = world();
    const [n0, n1, leaver, , returner] = await join(...named(5));
    await runtime.advance(5_000);
    network.drops = (from, to) => [from, to].some((name) => name === 'n3' || name === 'n4');
    void leaver.close();
    await runtime.advance(60_000);
    const seen = new Set<string>();
    for (const node of [n0, n1]) node.onChange(() => listed(node).forEach((name) => seen.add(name)));
    network.drops = (from, to) => [from, to].includes('n3');
    await runtime.advance(60_000);
    expect([...seen].sort()).toEqual(['n0', 'n1', 'n4']);
    expect(listed(returner).sort()).toEqual(['n0', 'n1', 'n4']);
  });
});

describe('broadcasts', () => {
  async function stream() {
    const { join, ...rest } = world();
    const [sender, receiver] = await join('n0', 'n1');
    const got: number[] = [];
    receiver.onBroadcast(({ payload }) => got.push(Number(Buffer.from(payload).toString())));
    let sent = 0;
    const send = (count: number) => {
      for (let left = count; left > 0; left--) sender.broadcast(Buffer.from(String(sent++)));
    };
    return { ...rest, got, send };
  }

  it.each([1, 10])('all arrive at 400 a second while %i in 100 packets are lost', async (percent) => {
    const { runtime, network, errors, got, send } = await stream();
    network.drops = () => runtime.random() < percent / 100;
    for (let tick = 0; tick < 200; tick++) {
      send(40);
      await runtime.advance(100);
    }
    await runtime.advance(5_000);
    expect(got).toEqual(Array.from({ length: 8_000 }, (_, n) => n));
    expect(errors).toEqual([]);
  });

  it.each([2, 6, 12])(
    'that are lost just before their sender closes are repeated: %i nodes',
    async (size) => {
      const { runtime, network, join } = world();
      const [sender, ...others] = await join(...named(size));
      await runtime.advance(5_000);
      const got: string[] = [];
      for (const node of others) node.onBroadcast(() => got.push(node.self));
      network.drops = (_, to) => to === 'n1';
      sender.broadcast(Buffer.from('first'));
      network.drops = () => false;
      sender.broadcast(Buffer.from('last'));
      void sender.close();
      await runtime.advance(3_000);
      expect(got).toHaveLength(2 * others.length);
    },
  );

  it('of a sender that has left are not asked for without end', async () => {
    const { runtime, network, join } = world();
    const [sender] = await join('n1', 'n0');
    network.drops = () => true;
    sender.broadcast(Buffer.from('lost'));
    network.drops = (_, to) => to === 'n1';
    void sender.close();
    await runtime.advance(3_000);
    let packets = 0;
    network.drops = (_, to) => to === 'n1' && ++packets > 0;
    await runtime.advance(10_000);
    expect(packets).toBe(0);
  });

  it('that the sender no longer keeps are reported once', async () => {
    const { runtime, network, errors, got, send } = await stream();
    network.drops = () => true;
    send(3_000);
    network.drops = () => false;
    await runtime.advance(20_000);
    expect(got).toHaveLength(1_024);
    expect(errors).toMatchObject([
      {
        cause: {
          code: 'MESSAGES_LOST',
          message: expect.stringContaining('1976 broadcasts of n0') as unknown,
        },
      },
    ]);
  });
});

it('members that leave together are all gone, although none passes the news on', async () => {
  const { runtime, network, join } = world();
  const [survivor, ...pods] = await join(...named(20));
  await runtime.advance(5_000);
  network.drops = (_, to) => to !== 'n0';
  for (const pod of pods) void pod.close();
  await runtime.advance(3_000);
  expect(listed(survivor)).toEqual(['n0']);
});

describe('a newcomer', () => {
  it.each(['left', 'died'])('learns the present members first, after many have %s', async (how) => {
    const { runtime, network, join } = world();
    await join('n0');
    const pods = await join(...named(24, 'pod'));
    for (const pod of pods) pod.set('about', 'x'.repeat(500));
    await runtime.advance(5_000);
    if (how === 'died') network.drops = (from) => from.startsWith('pod');
    for (const pod of pods) void pod.close();
    await runtime.advance(how === 'died' ? 900_000 : 10_000);
    for (const node of await join(...named(4, 'present'))) node.set('about', 'x'.repeat(500));
    await runtime.advance(30_000);
    // The newcomer's socket takes four packets of a burst.
    const burst = { at: 0, packets: 0 };
    network.drops = (_, to) => {
      if (to !== 'new') return false;
      if (burst.at !== runtime.monotonic()) Object.assign(burst, { at: runtime.monotonic(), packets: 0 });
      return ++burst.packets > 4;
    };
    const [newcomer] = await join('new');
    expect([...newcomer.values('about').keys()].sort()).toEqual(named(4, 'present'));
    expect(listed(newcomer).sort()).toEqual(['n0', 'new', ...named(4, 'present')]);
  });
});
