import { testSeeds } from '@quorate/simulator';
import { expect, it } from 'vitest';
import { KINDS } from '../fuzz/backup-group.js';
import { backupTrial } from '../fuzz/backup-trial.js';

it.each(KINDS)('restores what the group had, or refuses: %s', async (kind) => {
  // The seed chooses the kind of group.
  for (let run = 0; run < testSeeds(3).count; run++) {
    const counts = await backupTrial(run * KINDS.length + KINDS.indexOf(kind));
    expect(counts['restore to latest']).toBeGreaterThan(0);
  }
});
