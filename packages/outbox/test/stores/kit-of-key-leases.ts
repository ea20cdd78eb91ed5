// The rules for the leases of keys; see kit.ts.
import { findPublished, listDead, NonRetryableError, redrive, type TopicMessage } from '@quorate/outbox';
import { deferred } from '@quorate/runtime';
import { expect, it } from 'vitest';
import { PATIENT, type Stage } from './stage.js';

export function keyLeaseKit(open: () => Promise<Stage>): void {
  it('keeps only the running keys with a relay that closes, and takes its verdicts on them', async () => {
    const stage = await open();
    const job = (key: string, id: string) => ({ topic: 'job', key, id, payload: id });
    await stage.publish(
      job('a', 'redriven'),
      job('a', 'long'),
      job('a', 'behind'),
      job('b', 'dies'),
      job('c', 'fails'),
    );
    const [begun, end] = [[] as string[], deferred()];
    async function handle({ id }: TopicMessage<string, unknown>): Promise<void> {
      begun.push(id);
      if (id !== 'redriven') await end.promise;
      if (id !== 'long') throw id === 'fails' ? new Error('no luck') : new NonRetryableError('never');
    }
    const leaving = stage.relay(
      { job: { handle, timeoutMs: 600_000, afterDead: 'continue-key', backoff: { minMs: 1, maxMs: 1 } } },
      { keepPublishedMs: 600_000 },
    );
    await leaving.start();
    await expect.poll(() => begun.length, PATIENT).toBe(4);
    const closed = leaving.close({ drainMs: 100_000 });
    await expect
      .poll(() => stage.status(), PATIENT)
      .toMatchObject({ relays: [], leasedPartitions: 0, blockedKeys: 0 });

    await redrive(stage.db, ['redriven']);
    await stage.publish({ ...job('a', 'mail'), topic: 'mail' });
    expect(await stage.drain()).toEqual(['mail']);

    end.resolve();
    await closed;
    expect(begun).toHaveLength(4);
    expect(await findPublished(stage.db, {})).toMatchObject([{ id: 'long' }]);
    expect(await listDead(stage.db)).toMatchObject([{ id: 'dies' }]);
    const rest: string[] = [];
    await stage.relay({ job: ({ id, attempts }) => rest.push(`${id} ${attempts}`) }).start();
    await expect.poll(() => rest.toSorted(), PATIENT).toEqual(['behind 0', 'fails 1', 'redriven 0']);
  });
}
