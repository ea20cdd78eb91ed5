import { testSeeds } from '@quorate/simulator';
import { expect, it } from 'vitest';
import { KINDS } from '../fuzz/backup-group.js';
import { backupTrial } from '../fuzz/backup-trial.js';

it.each(KINDS)('restores what the group had, or refuses: %s', async (kind) => {
  const { from, count } = testSeeds(2);
  for (let run = from; run < from + count; run++) {
    // The seed chooses the kind of group.
    const counts = await backupTrial(run * KINDS.length + KINDS.indexOf(kind));
    expect(counts['restore to latest']).toBeGreaterThan(0);
  }
});

it.each([
  [1009, 'a stale store replaced a newer backup'],
  [1033, 'a current store was refused, because a key was written again after its deletion was forgotten'],
  [10233, 'a current store was refused, because it forgot a deletion while it was compared'],
])('passes seed %i, in which %s', async (seed) => {
  await expect(backupTrial(seed, { plain: true })).resolves.toHaveProperty('restore to latest');
});

it.each([[7750014, 'a restored group answered for a time before its restore']])(
  'passes seed %i with disasters, in which %s',
  async (seed) => {
    await expect(backupTrial(seed)).resolves.toHaveProperty('restore to latest');
  },
);
