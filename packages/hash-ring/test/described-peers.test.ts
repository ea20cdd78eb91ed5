import { createMembership, createRing, type NodeSpec, ringEvents } from '@quorate/hash-ring';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it, onTestFinished } from 'vitest';

/** A membership whose function reads descriptions that come and go apart from the connections, as with gossip. */
function world(describe?: (peer: string) => string | undefined) {
  const runtime = createVirtualRuntime();
  const descriptions = new Map<string, string | NodeSpec>();
  const membership = createMembership(createRing(['a']), { runtime });
  let tell: (event: { type: 'up' | 'down'; peer: string }) => void = () => undefined;
  const source = { onPeer: (listen: typeof tell) => ((tell = listen), () => undefined) };
  const stop = membership.follow(source, describe ?? ((peer) => descriptions.get(peer)));
  return {
    runtime,
    descriptions,
    membership,
    stop,
    up: (peer: string) => tell({ type: 'up', peer }),
    down: (peer: string) => tell({ type: 'down', peer }),
    ids: () => membership.current.nodes.map(({ id }) => id).join(),
  };
}

it('a peer leaves the ring although its description went before its connection', async () => {
  const { runtime, descriptions, up, down, ids } = world();
  descriptions.set('pod-1', 'b');
  up('pod-1');
  await runtime.advance(2_000);
  expect(ids()).toBe('a,b');
  descriptions.clear();
  down('pod-1');
  await runtime.advance(10_200);
  expect(ids()).toBe('a');
});

it('a peer joins when its description comes after its connection, but not after it has gone', async () => {
  const { runtime, descriptions, membership, up, down, ids } = world();
  for (const peer of ['b', 'c']) up(peer);
  await runtime.advance(30_000);
  down('c');
  for (const id of ['b', 'c']) descriptions.set(id, { id, zone: 'z' });
  await runtime.advance(2_200);
  expect(ids()).toBe('a,b');
  expect(membership.current.node('b')?.zone).toBe('z');
  expect(runtime.pendingTimers).toBe(0);
});

it('an id stays while the successor of its peer is connected', async () => {
  const { runtime, descriptions, up, down, ids } = world();
  descriptions.set('old-pod', 'b').set('new-pod', 'b');
  for (const peer of descriptions.keys()) up(peer);
  descriptions.delete('old-pod');
  down('old-pod');
  await runtime.advance(30_000);
  expect(ids()).toBe('a,b');
  down('new-pod');
  await runtime.advance(10_200);
  expect(ids()).toBe('a');
});

it('a function that throws when it is asked again is reported, and keeps no peer out', async () => {
  const refused: string[] = [];
  onTestFinished(ringEvents.nodeRefused.subscribe(({ node }) => refused.push(node)));
  const { runtime, up, ids } = world((peer) => {
    if (runtime.monotonic() < began + 500) return undefined;
    if (peer === 'b' && refused.length < 3) throw new Error('not JSON');
    return peer;
  });
  const began = runtime.monotonic();
  for (const peer of ['b', 'c']) up(peer);
  await runtime.advance(2_500);
  expect(ids()).toBe('a,c');
  await runtime.advance(5_000);
  expect([ids(), refused]).toEqual(['a,b,c', ['b', 'b', 'b']]);
});

it.each(['stop', 'close'])('no peer is asked about after %s', (how) => {
  const { runtime, membership, stop, up } = world();
  up('client');
  expect(runtime.pendingTimers).toBe(1);
  if (how === 'stop') stop();
  else membership.close();
  expect(runtime.pendingTimers).toBe(0);
});
