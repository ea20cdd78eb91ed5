import { PARTIAL_PARTITIONS, partialGroups } from '@quorate/consensus-simulation';
import { describe, expect, it } from 'vitest';
import { Net } from './net.js';

const abc = ['a', 'b', 'c'];
const five = ['a', 'b', 'c', 'd', 'e'];
const ELECTION_TICKS = 10;

/** Counts the ticks until a command is decided. In every tick, each node of `ids` proposes one. */
function ticksUntilDecided(net: Net, ids: readonly string[], limit = 1_000): number {
  for (let ticks = 0; ticks < limit; ticks++) {
    for (const id of ids) {
      const command = `after ${String(ticks)}`;
      net.propose(id, command);
      if (net.commands(id).includes(command)) return ticks;
    }
    net.tick(1);
  }
  throw new Error(`nothing is decided within ${String(limit)} ticks`);
}

describe('ballot leader election (Omni-Paxos, sections 2 and 5)', () => {
  it('needs no chance: of several candidates in one round the highest ballot leads', () => {
    const net = new Net(abc);
    net.tick(1);
    expect(abc.map((id) => net.node(id).status().leader)).toEqual(['c', 'c', 'c']);
  });

  it('prefers the highest priority', () => {
    const net = new Net([]);
    const members = new Net(abc, {});
    for (const id of abc) net.add(members.node(id));
    const preferred = new Net(['a'], { priority: 5 }, { voters: abc, learners: [] }).node('a');
    net.add(preferred);
    net.tick(1);
    expect(net.leader()).toBe('a');
  });

  it('replaces a leader that died after one election timeout', () => {
    const net = new Net(five);
    net.tick(1);
    const old = net.leader() ?? '';
    net.allow = ({ from, to }) => from !== old && to !== old;
    const others = five.filter((id) => id !== old);
    expect(ticksUntilDecided(net, others)).toBeLessThanOrEqual(ELECTION_TICKS + 2);
  });

  it.each(PARTIAL_PARTITIONS)('goes on within four election timeouts in a partial partition: %s', (kind) => {
    for (const led of five) {
      for (const hub of five.filter((id) => id !== led)) {
        const net = new Net(five);
        net.tick(1);
        net.elect(led);
        // The hub misses the last commands, so it must start to lead with an old log.
        net.allow = ({ from, to }) => from !== hub && to !== hub;
        net.propose(led, 'x', 'y');
        const groups = partialGroups(kind, five, led, hub);
        net.allow = ({ from, to }) => groups.some((group) => group.includes(from) && group.includes(to));
        expect(ticksUntilDecided(net, five)).toBeLessThanOrEqual(4 * ELECTION_TICKS);
        net.allow = () => true;
        net.tick(3 * ELECTION_TICKS);
        expect(net.commands(hub).slice(0, 2)).toEqual(['x', 'y']);
        const logs = five.map((id) => net.commands(id));
        expect(logs).toEqual(logs.map(() => logs[0]));
      }
    }
  });

  it('keeps a leader that a node without a link to it misses', () => {
    const net = new Net(five);
    net.tick(1);
    const leader = net.leader() ?? '';
    const { term } = net.node(leader).status();
    net.allow = ({ from, to }) => !(from === leader && to === 'a') && !(from === 'a' && to === leader);
    net.tick(20 * ELECTION_TICKS);
    expect(net.node(leader).status()).toMatchObject({ leader, term });
    net.propose(leader, 'x');
    net.tick(3 * ELECTION_TICKS);
    // Decisions reach it through the others.
    expect(net.commands('a')).toEqual(['x']);
  });

  it('is not disturbed by a node that was cut off', () => {
    const net = new Net(abc);
    net.tick(1);
    const { term } = net.node('c').status();
    net.allow = ({ from, to }) => from !== 'a' && to !== 'a';
    net.tick(200);
    net.allow = () => true;
    net.tick(20);
    expect(net.node('c').status()).toMatchObject({ leader: 'c', term });
  });

  it('a leader without a quorum gives up, and refuses what it cannot do', () => {
    const net = new Net(abc);
    net.tick(1);
    net.allow = () => false;
    net.node('c').readBarrier('r');
    net.tick(ELECTION_TICKS);
    expect(net.node('c').status().role).toBe('follower');
    expect(net.results.get('c')).toEqual([{ id: 'r', ok: false, reason: 'not-leader' }]);
  });

  it('hands over to a higher priority that joins later, once, and not for ever if that node cannot lead', () => {
    const net = new Net(['a', 'b'], {}, { voters: abc, learners: [] });
    net.tick(1);
    expect(net.leader()).toBe('b');
    net.add(new Net(['c'], { priority: 5 }, { voters: abc, learners: [] }).node('c'));
    net.tick(4 * ELECTION_TICKS);
    expect(net.leader()).toBe('c');
    const { term } = net.node('c').status();
    net.tick(20 * ELECTION_TICKS);
    expect(net.node('c').status().term).toBe(term);
    // It follows the next leader, but cannot lead.
    net.allow = ({ from, message }) =>
      from !== 'c' || !['prepare', 'heartbeat', 'accept'].includes(message.type);
    net.tick(100 * ELECTION_TICKS);
    const asked = net.sent.filter(({ message }) => message.type === 'take-over').length;
    expect(asked).toBeGreaterThan(1);
    expect(asked).toBeLessThan(12);
  });

  it('takes no part with other quorums, and says so', () => {
    const net = new Net(['a', 'b'], {}, { voters: abc, learners: [] });
    net.add(new Net(['c'], { quorums: { prepare: 1, accept: 3 } }, { voters: abc, learners: [] }).node('c'));
    net.tick(30);
    net.propose('a', 'x');
    expect(net.node('a').status()).toMatchObject({ leader: 'b', otherQuorums: 'c' });
    expect(net.node('c').status()).toMatchObject({ commit: 0, otherQuorums: 'b' });
    expect(net.commands('a')).toEqual(['x']);
  });

  it('with flexible quorums decides with few, and elects only with many', () => {
    const net = new Net(five, { quorums: { prepare: 4, accept: 2 } });
    net.tick(1);
    const leader = net.leader() ?? '';
    const [one = '', two = ''] = five.filter((id) => id !== leader);
    net.allow = ({ from, to }) => [leader, one].includes(from) && [leader, one].includes(to);
    net.propose(leader, 'x');
    expect(net.commands(leader)).toEqual(['x']);
    net.allow = ({ from, to }) => ![leader, one].includes(from) && ![leader, one].includes(to);
    net.tick(100);
    expect(net.leader()).toBe(undefined);
    net.allow = ({ from, to }) => from !== leader && to !== leader;
    net.tick(100);
    net.propose(two, 'y');
    expect(net.commands(two)).toEqual(['x', 'y']);
  });
});

it('tells the driver that it takes the quorum of the first phase to elect', () => {
  const core = new Net(five, { quorums: { prepare: 2, accept: 4 } }).node('a');
  expect(core.canElect?.(five, (id) => id >= 'd')).toBe(true);
  expect(core.canElect?.(five, (id) => id === 'e')).toBe(false);
});
