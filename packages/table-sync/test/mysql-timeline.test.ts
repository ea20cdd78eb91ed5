import { describe, expect, it } from 'vitest';
import { Timeline } from '../src/mysql/timeline.js';

const at = (offset: number, file = 1) => ({ file: `log.00000${file}`, offset, createdAt: file });
const nothingIsOpen = () => false;

/** Transactions 1, 2 and 3 end at 100, 200 and 300. The copy has resumed before them. */
function three(second?: { xid: string; isCommit: boolean }) {
  const timeline = new Timeline(at(4));
  timeline.resumeHere();
  timeline.add(at(100), undefined);
  timeline.add(at(200), undefined, second);
  timeline.add(at(300), undefined);
  return timeline;
}

describe('in MySQL', () => {
  it.each([
    [300, 0, 3],
    [300, 2, 1],
    [200, 1, 1],
    [300, 9, 0],
  ])('an end at %i with %i commits in flight proves transaction %i', (offset, committing, count) => {
    const timeline = three();
    timeline.advance({ place: at(offset), committing }, nothingIsOpen);
    expect(timeline.safeSequence).toBe(count);
  });

  it('a first position waits for the commits before it', () => {
    const timeline = new Timeline(at(4));
    timeline.advance({ place: at(4), committing: 1 }, nothingIsOpen);
    expect(timeline.safe).toBeUndefined();
  });
});

describe('in MariaDB', () => {
  it('the start of a new file proves nothing until its checkpoint comes', () => {
    const timeline = three();
    timeline.advance({ place: at(250, 2), prepared: [] }, nothingIsOpen);
    expect([timeline.safeSequence, timeline.isHidden]).toEqual([0, false]);
    timeline.checkpoint('log.000002');
    timeline.advance({ place: at(290, 2), prepared: [] }, nothingIsOpen);
    expect(timeline.safeSequence).toBe(3);
  });

  it('a checkpoint event hides the transaction before it', () => {
    const timeline = three();
    timeline.advance({ place: at(340), prepared: [] }, nothingIsOpen);
    expect([timeline.safeSequence, timeline.isHidden]).toEqual([0, true]);
    timeline.advance({ place: at(300), prepared: [] }, nothingIsOpen);
    expect([timeline.safeSequence, timeline.isHidden]).toEqual([3, false]);
  });

  it('an xa commit is complete once its branch is no longer listed', () => {
    const timeline = three({ xid: 'x', isCommit: true });
    timeline.advance({ place: at(300), prepared: ['x'] }, nothingIsOpen);
    expect(timeline.safeSequence).toBe(1);
    timeline.advance({ place: at(300), prepared: [] }, nothingIsOpen);
    expect(timeline.safeSequence).toBe(3);
  });

  it('a branch that is prepared again under the same id holds nothing up', () => {
    const timeline = three({ xid: 'x', isCommit: true });
    timeline.add(at(400), at(300), { xid: 'x', isCommit: false });
    timeline.advance({ place: at(400), prepared: ['x'] }, () => true);
    expect(timeline.safeSequence).toBe(4);
  });

  it('a first position waits for the branches from before it, and not for later ones', () => {
    const timeline = new Timeline(at(4));
    timeline.add(at(100), undefined);
    timeline.advance({ place: at(100), prepared: ['old'] }, nothingIsOpen);
    expect([timeline.safeSequence, timeline.doubtful]).toEqual([-1, ['old']]);
    timeline.advance({ place: at(100), prepared: ['new'] }, nothingIsOpen);
    expect(timeline.safeSequence).toBe(1);
  });
});
