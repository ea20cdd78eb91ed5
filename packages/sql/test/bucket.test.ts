import { expect, it } from 'vitest';
import { BucketVisit, takeAll } from '../src/limits/bucket.js';

it('grants no more than the limit when a start is reported after its period has ended', () => {
  const bucket = { id: 'partner', limit: 1, perMs: 100, isKeyed: true };
  const visitor = { owner: 'me', now: 10_000, leaseMs: 1_000 };
  const visit = new BucketVisit(bucket, { holders: [], starts: [], waiters: [] }, visitor, 0);
  visit.started(150);
  const granted = Array.from({ length: 5 }, () => takeAll([visit]).waitMs === 0);
  expect(granted).toEqual([true, false, false, false, false]);
});
