import { expect, it } from 'vitest';
import { BucketVisit } from '../src/limits/bucket.js';

const HOUR = 3_600_000;

it.each([
  { comesBackMs: 1_000, isFree: false },
  { comesBackMs: HOUR, isFree: true },
])('keeps the slot of a raised limit only for a waiter that is back soon: %o', ({ comesBackMs, isFree }) => {
  const bucket = { id: 'partner', limit: 2, perMs: HOUR, isKeyed: false };
  const waiters = [{ owner: 'old', since: 0, until: comesBackMs + 1_000 }];
  const stored = { holders: [], starts: [{ count: 1, until: HOUR }], waiters };
  const visit = new BucketVisit(bucket, stored, { owner: 'new', now: 600, leaseMs: 30_000 }, 0);
  expect(visit.waitMs() === 0).toBe(isFree);
});
