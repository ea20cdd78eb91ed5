import { describe, expect, it } from 'vitest';
import type { CoreStatus } from '../src/contract.js';
import { type Greeting, NO_RECORD } from '../src/core/cluster-format.js';
import { ClusterIdentity } from '../src/core/cluster-identity.js';

const VOTERS = ['a', 'b', 'c'];

function greeting(term: number, last: number, leads: boolean): Greeting {
  const mark = { term, commit: last };
  const remembered = { term: 1, commit: 5 };
  return {
    names: ['x'],
    isSettled: true,
    isLost: false,
    term,
    last,
    leads: leads ? VOTERS : [],
    mark,
    remembered,
  };
}

/** The member `c`, which has lost its log. */
function emptied() {
  const identity = new ClusterIdentity(NO_RECORD, true);
  const log = { commit: 0, applied: 0, first: 1, last: 0 };
  const membership = { voters: VOTERS, learners: [] };
  const under = (leader: string): CoreStatus => ({
    id: 'c',
    term: 1,
    role: 'any',
    leader,
    membership,
    ...log,
  });
  return {
    vouches: (peer: string, term: number) => identity.meet(peer, greeting(term, 0, false), under('')),
    greets: (leader: string, term: number, last: number) =>
      identity.meet(leader, greeting(term, last, true), under(leader)),
    answers: (leader: string, term: number, last: number) =>
      identity.meetAnswer(leader, greeting(term, last, true), under(leader)),
    votesAt(leader: string, term: number, commit: number): boolean {
      identity.mark = { term, commit };
      identity.advance(under(leader), () => 'y');
      return !identity.record.isLost;
    },
  };
}

describe('a member that has lost its log', () => {
  it("votes again at the end that its leader first told it, although the leader's log has grown", () => {
    const member = emptied();
    member.vouches('b', 2);
    member.answers('a', 2, 100);
    member.answers('a', 2, 150);
    expect([member.votesAt('a', 2, 99), member.votesAt('a', 1, 100), member.votesAt('a', 2, 100)]).toEqual([
      false,
      false,
      true,
    ]);
  });

  it('takes no goal from a greeting that may be older than the loss', () => {
    const member = emptied();
    member.vouches('b', 2);
    member.greets('a', 2, 50);
    member.answers('a', 2, 100);
    expect(member.votesAt('a', 2, 99)).toBe(false);
  });

  it('takes no goal from a leader that is not confirmed', () => {
    const member = emptied();
    member.answers('a', 2, 100);
    expect(member.votesAt('a', 2, 100)).toBe(false);
    member.vouches('b', 2);
    member.answers('a', 2, 150);
    expect(member.votesAt('a', 2, 100)).toBe(false);
  });

  it.each(['a', 'b'])('forgets the goal when %s leads a later term', (leader) => {
    const member = emptied();
    member.vouches('b', 2);
    member.answers('a', 2, 100);
    member.greets(leader, 3, 150);
    expect(member.votesAt(leader, 3, 149)).toBe(false);
    member.answers(leader, 3, 160);
    member.answers(leader, 3, 200);
    expect([member.votesAt(leader, 3, 159), member.votesAt(leader, 3, 160)]).toEqual([false, true]);
  });
});
