// A worker: takes the lock, asks for the next task, does it, and says so under its fence, if there is one.
import type { Locks } from '@quorate/distributed-lock';
import { sleep, systemRuntime } from '@quorate/runtime';
import type { Answer, Given, Question } from './protocol.ts';

/** Does the next task under the lock `key`. Resolves with false if none is left. */
export async function doNextTask(
  locks: Locks,
  key: string,
  ask: (question: Question) => Promise<Answer>,
): Promise<boolean> {
  const lease = await locks.acquire(key);
  try {
    const fence = locks.capabilities.fencing === 'none' ? undefined : lease.fence;
    const { task, version } = (await ask({ type: 'next', fence })) as Given;
    if (task === undefined) return false;
    await sleep(systemRuntime, 3 + systemRuntime.random() * 10);
    // This worker may have stalled since. It need not know: the store checks the fence or the version.
    await ask({ type: 'done', task, fence, version });
    return true;
  } finally {
    await lease.release();
  }
}
