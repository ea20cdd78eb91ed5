import { describe, expect, it } from 'vitest';
import { bestLog, electionQuorum, nextEpoch, readQuorum, type Survey } from '../src/core/election.js';
import { surveyAnswer } from '../src/core/messages.js';

const survey = (node: string, epoch: number, seq: number, complete = true): Survey => ({
  node,
  epoch,
  granted: true,
  hasPrimary: false,
  last: { epoch, seq },
  complete,
});

describe('the quorums of a group', () => {
  const groups = Array.from({ length: 9 }, (_, at) => at + 1).flatMap((members) =>
    Array.from({ length: members }, (_, copies) => ({ members, copies })),
  );

  it('always meet: whoever elects knows each synchronous write, and whoever confirms would know of an election', () => {
    for (const group of groups) {
      expect(electionQuorum(group) + group.copies + 1).toBeGreaterThan(group.members);
      expect(readQuorum(group) + electionQuorum(group)).toBeGreaterThan(group.members);
      expect(readQuorum(group) + group.copies + 1).toBeGreaterThan(group.members);
    }
  });
});

describe('an epoch', () => {
  it('is above all that were seen, and never the choice of two candidates', () => {
    const members = ['b', 'c', 'a'];
    for (let seen = 0; seen < 20; seen++) {
      const chosen = members.map((id) => nextEpoch(seen, id, members));
      expect(Math.min(...chosen)).toBeGreaterThan(seen);
      expect(new Set(chosen).size).toBe(3);
      // Another candidate that has seen less or more does not choose it either.
      for (const other of members.slice(1)) {
        for (let less = 0; less < 20; less++) expect(nextEpoch(less, other, members)).not.toBe(chosen[0]);
      }
    }
  });
});

describe('the log that a new primary needs', () => {
  const group = { members: 3, copies: 1 };

  it('is the one with the latest epoch at its end, then the longest, its own if that is as good', () => {
    expect(bestLog('a', [survey('a', 2, 9), survey('b', 3, 5)], group)).toBe('b');
    expect(bestLog('a', [survey('a', 2, 9), survey('b', 2, 10)], group)).toBe('b');
    expect(bestLog('b', [survey('a', 2, 9), survey('b', 2, 9)], group)).toBe('b');
  });

  it('is unknown while a node could be missing that has more', () => {
    expect(bestLog('a', [survey('a', 2, 9)], group)).toBeUndefined();
    expect(bestLog('a', [survey('a', 2, 9), survey('b', 0, 0, false)], group)).toBeUndefined();
  });

  it('is found among all members, where some lost their disks; and is empty in a new group', () => {
    const [blankB, blankC] = [survey('b', 0, 0, false), survey('c', 0, 0, false)];
    expect(bestLog('b', [survey('a', 2, 9), blankB, blankC], group)).toBe('a');
    expect(bestLog('b', [survey('a', 0, 0, false), blankB, blankC], group)).toBe('b');
  });

  it('is never that of a node that copies across compacted entries, although that node counts', () => {
    const sent = surveyAnswer.encode({ ...survey('b', 3, 12, false), lagging: true });
    const lagging = surveyAnswer.decode('b', sent);
    expect(bestLog('b', [survey('a', 2, 9), lagging], group)).toBe('a');
    expect(
      bestLog('b', [survey('a', 0, 0, false), lagging, survey('c', 0, 0, false)], group),
    ).toBeUndefined();
  });

  it('is unknown where every log that is left is a part of one', () => {
    const parts = ['a', 'b', 'c'].map((id) => survey(id, 2, 9, false));
    expect(bestLog('a', parts, group)).toBeUndefined();
  });
});
