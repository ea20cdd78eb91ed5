// The rules that the stores of every database must keep, one group for each seam. They go through the public functions.
import { describe } from 'vitest';
import { adminKit, inboxKit, jobKit } from './kit-of-consumers.js';
import { keyLeaseKit } from './kit-of-key-leases.js';
import { claimKit, limitKit, publishKit, relayKit } from './kit-of-relays.js';
import { scheduleKit } from './kit-of-schedules.js';
import { Stage, type Subject } from './stage.js';

/** `empty` is called in each test, and returns a database without messages, marks or jobs. */
export function describeStores(name: string, empty: () => Promise<Subject>): void {
  const kits = {
    publishing: publishKit,
    'the relay': relayKit,
    claims: claimKit,
    'leased keys': keyLeaseKit,
    limits: limitKit,
    'the admin functions': adminKit,
    'the inbox': inboxKit,
    jobs: jobKit,
    schedules: scheduleKit,
  };
  for (const [seam, kit] of Object.entries(kits))
    describe(`the store of ${seam} on ${name}`, () => {
      kit(async () => new Stage(await empty()));
    });
}
