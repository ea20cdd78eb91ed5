// @tier slow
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

it.each([
  [7750014, 'a restored group answered for a time before its restore'],
  [7750278, 'a restored primary answered without the last writes of the old group'],
  [7750117, 'a store that was restored from a merged backup answered for a time before any write'],
  [7750137, 'such a store of a multi-primary group answered with a later value'],
  [7750309, 'such a store answered for a time whose backups were pruned'],
  [7750075, 'a restored group whose only backup was damaged was taken for the old group'],
  [7801337, 'such a group was refused once the backups of its parent were pruned'],
  [7812615, 'an earlier group took a storage whose only point was damaged'],
])('passes seed %i with disasters, in which %s', async (seed) => {
  await expect(backupTrial(seed)).resolves.toHaveProperty('restore to latest');
});
