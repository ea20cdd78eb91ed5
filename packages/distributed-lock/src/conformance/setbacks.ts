/** Checks of a store that goes back to an earlier state while its clients run. */
import { strict as assert } from 'node:assert';
import type { Check } from './harness.js';

const setback = (number: number, state: 'empty' | 'older'): Check => ({
  number,
  name: `a store that comes back ${state} ends the locks that it forgot, and repeats no fence`,
  needs: 'backup',
  async run(check) {
    assert.ok(check.world.backup !== undefined, 'setup must offer backup');
    const backend = await check.client();
    const key = check.key();
    const cycle = async (): Promise<void> => {
      const request = check.request(key);
      await check.granted(backend, request);
      await check.release(backend, request);
    };
    if (state === 'older') await cycle();
    const restore = await check.world.backup(key);
    await cycle();
    const forgotten = check.request(key);
    const before = await check.granted(backend, forgotten);
    await restore();
    assert.equal(
      await check.renew(backend, forgotten),
      'lost',
      'the renewal of a lock that the store forgot',
    );
    const next = check.request(key);
    const after = await check.granted(backend, next);
    if (check.capabilities.fencing !== 'none')
      assert.ok(
        Number(after.fence) > Number(before.fence),
        `fence ${String(after.fence)} after ${String(before.fence)}`,
      );
    assert.equal(
      await check.release(backend, forgotten),
      'lost',
      'the release of a lock that the store forgot',
    );
    assert.equal(await check.renew(backend, next), 'held', 'the new lock after that release');
    await check.release(backend, next);
  },
});

/** The checks that need the hook `backup`. */
export const setbackChecks: readonly Check[] = [setback(35, 'empty'), setback(36, 'older')];
