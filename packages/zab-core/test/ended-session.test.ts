import { expect, it } from 'vitest';
import { Net } from './net.js';

it('an idle leader resends the transactions that were lost with a session', () => {
  const net = new Net(['a', 'b', 'c']);
  const leader = net.elect();
  const follower = leader === 'a' ? 'b' : 'a';
  net.tick(2);
  net.allow = ({ to }) => to !== follower;
  net.propose(leader, 'last');
  net.node(leader).reportUnreachable(follower);
  net.run();
  net.allow = () => true;
  net.tick(3);
  expect(net.commands(follower)).toEqual(['last']);
});
