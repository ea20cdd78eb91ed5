import { createVirtualRuntime } from '@quorate/runtime/virtual';
import {
  type Datagrams,
  type Gossip,
  gossipEvents,
  type GossipOptions,
  joinGossip,
} from '@quorate/transport/gossip';
import { describe, expect, it, onTestFinished } from 'vitest';
import { Flapping } from '../src/gossip/flapping.js';

/** Nodes on a network in virtual time that delivers everything after a millisecond, unless a node is cut off. */
function world() {
  const runtime = createVirtualRuntime({ seed: 1 });
  const receivers = new Map<string, (from: string, bytes: Uint8Array) => void>();
  const cut = new Set<string>();
  const errors: string[] = [];
  /** Called with the next node as soon as it has joined. */
  const early: ((node: Gossip) => unknown)[] = [];
  const datagrams = (address: string, own?: unknown): Datagrams => ({
    maxBytes: 1_400,
    start: (receive) => {
      receivers.set(address, receive);
      own = receive;
      return Promise.resolve(address);
    },
    send: (to, bytes) => {
      if (cut.has(address) || cut.has(to) || receivers.get(address) !== own) return;
      runtime.setTimer(1, () => receivers.get(to)?.(address, bytes));
    },
    close: () => {
      receivers.delete(address);
      return Promise.resolve();
    },
  });
  const join = async (
    self: string,
    address = `${self}:1`,
    auth: GossipOptions['auth'] = 'none',
  ): Promise<Gossip> => {
    const joining = joinGossip({
      self,
      clusterId: 'test',
      datagrams: datagrams(address),
      seeds: ['a:1'],
      auth,
      runtime,
      onError: (error) => errors.push(error.message),
    });
    joining.then((node) => early.shift()?.(node)).catch(() => undefined);
    await runtime.advance(6_000);
    return joining;
  };
  const names = (gossip: Gossip): string[] =>
    gossip
      .members()
      .map(({ name, state }) => `${name} ${state}`)
      .sort();
  return { runtime, join, names, cut, errors, receivers, early };
}

describe('a member', () => {
  it('is known everywhere after it joined, and gone after it left', async () => {
    const { runtime, join, names } = world();
    const [a, b, c] = [await join('a'), await join('b'), await join('c')];
    for (const one of [a, b, c]) expect(names(one)).toEqual(['a alive', 'b alive', 'c alive']);
    const left = b.close();
    await runtime.advance(3_000);
    await left;
    for (const one of [a, c]) expect(names(one)).toEqual(['a alive', 'c alive']);
  });

  it('is answered at once, whatever the names of the others', async () => {
    // The CRCs of these names cancel each other out, and the first digest was their XOR.
    const { join, errors } = world();
    const groups = [await join('a'), await join('n0'), await join('n1'), await join('n2'), await join('n3')];
    expect(groups.map((one) => one.members().length)).toEqual([5, 5, 5, 5, 5]);
    expect(errors).toEqual([]);
  });

  it('that falls silent is suspected, then dead, and comes back when it is heard again', async () => {
    const { runtime, join, names, cut } = world();
    const [a, b, c] = [await join('a'), await join('b'), await join('c')];
    c.set('role', 'cache');
    await runtime.advance(1_000);
    expect([...a.values('role')]).toEqual([['c', 'cache']]);
    cut.add('c:1');
    const states: string[] = [];
    a.onChange(() => states.push(a.members().find(({ name }) => name === 'c')?.state ?? 'gone'));
    await runtime.advance(30_000);
    expect(states).toEqual(['suspect', 'gone']);
    expect(names(b)).toEqual(['a alive', 'b alive']);
    expect([...a.values('role')]).toEqual([]);
    cut.clear();
    await runtime.advance(60_000);
    for (const one of [a, b, c]) expect(names(one)).toEqual(['a alive', 'b alive', 'c alive']);
    expect([...a.values('role')]).toEqual([['c', 'cache']]);
  });

  it('whose name is taken by a living one is refused, and one that returns at another address is not', async () => {
    const { runtime, join, names, receivers } = world();
    const [a, b] = [await join('a'), await join('b')];
    await expect(join('b', 'other:1')).rejects.toMatchObject({ code: 'NAME_TAKEN', definite: true });
    expect(names(a)).toEqual(['a alive', 'b alive']);
    receivers.delete('b:1'); // b crashes
    const again = await join('b', 'other:1');
    await runtime.advance(5_000);
    expect(a.members().find(({ name }) => name === 'b')?.address).toBe('other:1');
    expect(names(again)).toEqual(['a alive', 'b alive']);
    expect(b.address).toBe('b:1');
  });

  it('that is refused leaves the values of the living one alone, and is told by its only seed', async () => {
    const { runtime, join } = world();
    const [a, b] = [await join('a'), await join('b')];
    b.set('role', 'cache');
    await runtime.advance(5_000);
    const seen = new Set<string | undefined>();
    a.onChange(() => seen.add(a.values('role').get('b')));
    await expect(join('b', 'other:1')).rejects.toMatchObject({ code: 'NAME_TAKEN' });
    await expect(join('a', 'other:1')).rejects.toMatchObject({ code: 'NAME_TAKEN' });
    expect([...seen.add(a.values('role').get('b'))]).toEqual(['cache']);
  });

  it('that reaches no seed is alone, says so, and goes on trying', async () => {
    const { runtime, join, names, errors } = world();
    const b = await join('b');
    expect(names(b)).toEqual(['b alive']);
    expect(errors).toEqual([expect.stringContaining('b is alone for now: none of a:1 answered')]);
    expect(b.health().status).toBe('degraded');
    await join('a');
    await runtime.advance(2_000);
    expect(names(b)).toEqual(['a alive', 'b alive']);
    expect(b.health().status).toBe('working');
  });

  it('that comes and goes three times in a minute is flapping until it has stayed for one', () => {
    const flapping = new Flapping();
    for (const period of [0, 10, 20]) {
      expect(flapping.has('x')).toBe(false);
      flapping.note('x', false, period);
      flapping.note('x', true, period + 5);
    }
    expect(flapping.has('x')).toBe(true);
    expect(flapping.settle(84)).toBe(false);
    expect(flapping.settle(85)).toBe(true);
    expect(flapping.has('x')).toBe(false);
  });
});

describe('broadcasts', () => {
  it('that were missed are sent again, in their order, and those that are too old are counted', async () => {
    const { runtime, join, cut } = world();
    const [a, b] = [await join('a'), await join('b')];
    const got: string[] = [];
    b.onBroadcast(({ payload, missed }) => got.push(`${Buffer.from(payload).toString()}/${String(missed)}`));
    a.broadcast(Buffer.from('1'));
    cut.add('b:1');
    a.broadcast(Buffer.from('2'));
    a.broadcast(Buffer.from('3'));
    cut.clear();
    await runtime.advance(3_000);
    expect(got).toEqual(['1/0', '2/0', '3/0']);
    cut.add('b:1');
    for (let number = 4; number <= 2_003; number++) a.broadcast(Buffer.from(String(number)));
    cut.clear();
    await runtime.advance(60_000);
    expect(got.length).toBe(3 + 1_024);
    expect(got[3]).toBe('980/976');
    expect(got.at(-1)).toBe('2003/0');
  });

  it.each([
    ['restarts at once', 'c', 0],
    ['restarts after its death', 'c', 60_000],
    ['is new', 'd', 0],
  ])(
    'from before its start do not reach a node that %s, and do not count as missed',
    async (_, name, downMs) => {
      const { runtime, join, receivers, early } = world();
      const [a, b] = [await join('a'), await join('b'), await join('c')];
      for (const node of [a, b]) for (let count = 0; count < 100; count++) node.broadcast(Buffer.from('old'));
      await runtime.advance(5_000);
      receivers.delete('c:1');
      await runtime.advance(downMs);
      const got: string[] = [];
      early.push((node) =>
        node.onBroadcast(({ from, payload, missed }) =>
          got.push(`${from} ${Buffer.from(payload).toString()}/${String(missed)}`),
        ),
      );
      await join(name);
      await runtime.advance(30_000);
      for (const node of [a, b]) node.broadcast(Buffer.from('new'));
      await runtime.advance(1_000);
      expect(got).toEqual(['a new/0', 'b new/0']);
    },
  );

  it('that do not fit into a packet are refused', async () => {
    const { join } = world();
    const a = await join('a');
    a.broadcast(new Uint8Array(a.maxPayload));
    expect(() => {
      a.broadcast(new Uint8Array(a.maxPayload + 1));
    }).toThrow(/TOO_LARGE/);
  });
});

describe('the secret of a running cluster', () => {
  it('is replaced under load: nobody is suspected, no broadcast is lost, and the old secret is refused afterwards', async () => {
    const { runtime, join, errors } = world();
    const [old, next] = ['the secret of last year', 'the secret of this year'];
    const nodes: Gossip[] = [];
    for (const self of ['a', 'b', 'c', 'd']) nodes.push(await join(self, undefined, { secret: old }));
    const refused: string[] = [];
    onTestFinished(gossipEvents.refused.subscribe(({ from, reason }) => refused.push(`${from} ${reason}`)));
    const states = new Set<string>();
    let received = 0;
    for (const node of nodes) {
      node.onChange(() => {
        for (const { state } of node.members()) states.add(state);
      });
      node.onBroadcast(({ missed }) => {
        expect(missed).toBe(0);
        received++;
      });
    }
    let sent = 0;
    const load = async (periods: number): Promise<void> => {
      for (let left = periods * 10; left > 0; left--) {
        for (const node of nodes) node.broadcast(Buffer.from(String(sent++)));
        await runtime.advance(100);
      }
    };
    await load(3);
    for (const secrets of [[old, next], [next, old], [next]]) {
      // One node after the other, as a rollout would.
      for (const node of nodes) {
        node.setSecrets(secrets);
        await load(1);
      }
    }
    await runtime.advance(5_000);
    expect(received).toBe(sent * (nodes.length - 1));
    expect([...states].filter((state) => state !== 'alive')).toEqual([]);
    expect([refused, errors]).toEqual([[], []]);

    const late = await join('late', undefined, { secret: old });
    expect(late.members()).toHaveLength(1);
    expect(new Set(refused)).toContain('late:1 authentication');
  });
});

describe('options', () => {
  it.each([
    [{ self: '' }, /self/],
    [{ clusterId: 'x'.repeat(64) }, /clusterId/],
    [{ seeds: ['nowhere'] }, /seeds\[0\]/],
    [{ auth: { secret: 'short' } }, /auth\.secret/],
    [{ auth: undefined }, /auth\.secret/],
    [{ period: 1 }, /did you mean periodMs/],
  ])('%j are refused', async (wrong, message) => {
    const datagrams: Datagrams = {
      maxBytes: 1_400,
      start: () => Promise.resolve('a:1'),
      send: () => undefined,
      close: () => Promise.resolve(),
    };
    const options = { self: 'a', clusterId: 'test', datagrams, auth: 'none' as const, ...wrong };
    await expect(joinGossip(options as never)).rejects.toThrow(message);
  });
});
