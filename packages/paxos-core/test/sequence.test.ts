import type { Entry } from '@quorate/durable-log';
import { createPaxos } from '@quorate/paxos-core';
import { encodeConfiguration, fromMembership } from '@quorate/replicated-log/core';
import { describe, expect, it } from 'vitest';
import { Net } from './net.js';

const abc = ['a', 'b', 'c'];
const command = (index: number, term: number, text = `${String(term)}.${String(index)}`): Entry => ({
  index,
  term,
  kind: 'command',
  data: Buffer.from(text),
});

describe('Sequence Paxos (Omni-Paxos, section 4)', () => {
  it('prepares once for each leader, and then needs one round trip for each batch', () => {
    const net = new Net(abc);
    net.elect('a');
    const prepares = net.sentBy('a', 'prepare').length;
    net.sent.length = 0;
    net.propose('a', 'x', 'y', 'z');
    expect(net.sentBy('a', 'prepare')).toEqual([]);
    expect(prepares).toBe(2);
    expect(net.sentBy('a', 'accept').filter(({ entries }) => entries.length > 0)).toHaveLength(2);
    expect(net.commands('c')).toEqual(['x', 'y', 'z']);
  });

  it('does not wait for one batch before the next', () => {
    const net = new Net(abc);
    net.elect('a');
    net.sent.length = 0;
    net.allow = ({ message }) => message.type !== 'accepted';
    for (const text of ['x', 'y', 'z']) net.propose('a', text);
    expect(net.sentBy('a', 'accept').flatMap(({ entries }) => entries)).toHaveLength(6);
    net.allow = () => true;
    net.tick(2);
    expect(net.commands('b')).toEqual(['x', 'y', 'z']);
  });

  it('a new leader with an old log takes over everything that may be decided', () => {
    const net = new Net(abc);
    net.elect('a');
    net.allow = ({ from, to }) => from !== 'c' && to !== 'c';
    net.propose('a', 'x', 'y');
    net.allow = ({ from, to }) => from !== 'a' && to !== 'a';
    net.elect('c');
    net.propose('c', 'z');
    expect(net.commands('c')).toEqual(['x', 'y', 'z']);
    expect(net.sentBy('b', 'fetched').length).toBeGreaterThan(0);
  });

  it('a new leader copies a long log in pieces', () => {
    const net = new Net(abc, { maxBytesPerMessage: 1 });
    net.elect('a');
    net.allow = ({ from, to }) => from !== 'c' && to !== 'c';
    net.propose('a', '1', '2', '3', '4', '5');
    net.allow = ({ from, to }) => from !== 'a' && to !== 'a';
    net.elect('c');
    expect(net.commands('c')).toEqual(['1', '2', '3', '4', '5']);
    expect(net.sentBy('b', 'fetched').every(({ entries }) => entries.length === 1)).toBe(true);
  });

  it('repairs a gap as soon as the next message shows it, and without one at the next heartbeat', () => {
    const net = new Net(abc);
    net.elect('a');
    const isLost = { next: true };
    net.allow = ({ to, message }) => {
      const drop = isLost.next && to === 'b' && message.type === 'accept' && message.entries.length > 0;
      if (drop) isLost.next = false;
      return !drop;
    };
    net.propose('a', 'x');
    net.propose('a', 'y');
    expect(net.commands('b')).toEqual(['x', 'y']);
    isLost.next = true;
    net.propose('a', 'z');
    net.tick(1);
    expect(net.commands('b')).toEqual(['x', 'y', 'z']);
  });

  it('removes what an old leader left behind, and settles it for its proposer at once', () => {
    const net = new Net(abc);
    net.elect('a');
    net.allow = () => false;
    net.propose('a', 'lost');
    net.allow = ({ from, to }) => from !== 'a' && to !== 'a';
    net.elect('b');
    net.propose('b', 'x');
    net.allow = () => true;
    net.tick(2);
    expect(net.commands('a')).toEqual(['x']);
    expect(net.results.get('a')).toContainEqual(
      expect.objectContaining({ id: 'a/lost', ok: false, reason: 'superseded' }),
    );
  });

  it('settles a forwarded command at once when the leader dies with it', () => {
    const net = new Net(abc);
    net.elect('a');
    net.allow = ({ message }) => message.type !== 'forward';
    net.propose('b', 'x');
    expect(net.results.get('b')).toEqual([]);
    net.allow = ({ from, to }) => from !== 'a' && to !== 'a';
    net.elect('c');
    expect(net.results.get('b')).toMatchObject([{ id: 'b/x', reason: 'superseded' }]);
  });

  it('answers nothing before it is durable', () => {
    const node = createPaxos({ id: 'b', seed: 1, membership: { voters: abc, learners: [] } });
    const ballot = 65_536;
    node.step('a', { type: 'prepare', ballot, transfer: false });
    const promise = node.takeEffects();
    expect(promise).toMatchObject({ mustSync: true, sendNow: [], sendAfterPersist: [{ to: 'a' }] });
    expect(promise.persist?.state).toBeDefined();
    node.persisted(promise.seq);
    const entries = [command(1, ballot)];
    node.step('a', { type: 'accept', ballot, base: 0, prevIndex: 0, prevBallot: 0, commit: 0, entries });
    const accept = node.takeEffects();
    expect(accept).toMatchObject({ mustSync: true, sendNow: [], persist: { entries } });
    expect(accept.sendAfterPersist).toEqual([{ to: 'a', message: { type: 'accepted', ballot, match: 1 } }]);
  });

  it('accepts nothing of a lower ballot than it promised, also after a restart', () => {
    const membership = { voters: abc, learners: [] };
    const node = createPaxos({ id: 'b', seed: 1, membership });
    node.step('c', { type: 'prepare', ballot: 131_074, transfer: false });
    const state = node.takeEffects().persist?.state ?? new Uint8Array();
    const again = createPaxos({
      id: 'b',
      seed: 2,
      membership,
      recovered: { loaded: { state, first: 1, last: 0 }, entries: [] },
    });
    const entries = [command(1, 65_536)];
    again.step('a', {
      type: 'accept',
      ballot: 65_536,
      base: 0,
      prevIndex: 0,
      prevBallot: 0,
      commit: 0,
      entries,
    });
    expect(again.takeEffects()).toMatchObject({
      sendAfterPersist: [{ to: 'a', message: { type: 'refused', ballot: 131_074 } }],
    });
    expect(again.status().last).toBe(0);
  });

  it('reads wait until the leader has decided what it took over', () => {
    const net = new Net(abc);
    net.elect('a');
    net.propose('a', 'x');
    net.allow = ({ message }) => message.type !== 'accepted';
    net.propose('a', 'y');
    net.elect('b');
    net.node('b').readBarrier('r');
    net.tick(1);
    expect(net.results.get('b')).toEqual([]);
    net.allow = () => true;
    net.tick(2);
    expect(net.results.get('b')).toEqual([{ id: 'r', ok: true, index: net.node('b').status().commit }]);
    expect(net.commands('b')).toEqual(['x', 'y']);
  });
});

describe('entries that do not come from a leader', () => {
  const [former, later] = [65_536, 131_074];
  const membership = { voters: abc, learners: [] };
  const start = { prevIndex: 0, prevBallot: 0, commit: 0 };
  const meta = { index: 1, term: later, membership: encodeConfiguration(fromMembership(membership)) };

  it.each([
    { type: 'fetched', ballot: later, ...start, commit: 1, entries: [command(1, later)] },
    { type: 'snapshot', ballot: later, meta },
  ] as const)(
    'end all lower ballots, so that a former leader gets no vote for their places: $type',
    (decided) => {
      const node = createPaxos({ id: 'b', seed: 1, membership });
      node.step('a', { type: 'prepare', ballot: former, transfer: false });
      node.step('c', decided);
      node.takeEffects();
      node.step('a', { type: 'accept', ballot: former, base: 0, ...start, entries: [command(1, former)] });
      expect(node.takeEffects().sendAfterPersist).toMatchObject([
        { to: 'a', message: { type: 'refused', ballot: later } },
      ]);
    },
  );

  it('replace accepted ones only if they are decided', () => {
    const node = createPaxos({ id: 'b', seed: 1, membership });
    node.step('c', { type: 'accept', ballot: later, base: 0, ...start, entries: [command(1, later)] });
    node.step('c', { type: 'resign', ballot: later });
    node.step('a', { type: 'fetched', ballot: former, ...start, entries: [command(1, former)] });
    expect(node.takeEffects().persist?.entries).toEqual([command(1, later)]);
  });
});
