// Requests that keep arriving while a drill takes its steps.
import { sleep, systemRuntime } from '@quorate/runtime';
import { expect, onTestFinished } from 'vitest';

/** The delay of work that must not run during a drill. */
export const TOMORROW_MS = 86_400_000;

/** The least time between two steps, because a deployment takes time. The few drills that CI runs do without it there. */
const STEP_MS = process.env['TEST_TIER'] === 'night' ? 2_000 : 0;

/** Waits until `holds` returns something truthy. If it throws, it is asked again. */
export async function until(what: string, holds: () => unknown): Promise<void> {
  await expect.poll(holds, { message: what, interval: 100, timeout: 120_000 }).toBeTruthy();
}

/** Calls `request` with 0, 1, 2 and so on, one call at a time, until it is stopped or the test ends. */
export function traffic(request: (n: number) => unknown, { everyMs = 25 } = {}) {
  const accepted: number[] = [];
  const failed: { n: number; error: unknown }[] = [];
  let state: 'running' | 'paused' | 'stopped' = 'running';
  let current: Promise<unknown> = Promise.resolve();

  async function send(n: number): Promise<void> {
    try {
      await request(n);
      accepted.push(n);
    } catch (error) {
      failed.push({ n, error });
    }
  }
  async function run(): Promise<void> {
    for (let n = 0; state !== 'stopped';) {
      if (state === 'running') await (current = send(n++));
      await sleep(systemRuntime, everyMs);
    }
  }
  async function become(next: typeof state): Promise<void> {
    if (state !== 'stopped') state = next;
    await current;
  }

  void run();
  onTestFinished(() => become('stopped'));
  return {
    /** The numbers of the requests that succeeded. */
    accepted,
    failed,
    /**
     * Waits until `count` more requests have ended, either way, and at night for two seconds at least. Drills call this between steps,
     * where an operator would take time.
     */
    async more(count = 20): Promise<void> {
      const goal = accepted.length + failed.length + count;
      await sleep(systemRuntime, STEP_MS);
      await until(`${count} more requests`, () => accepted.length + failed.length >= goal);
    },
    /** For a page that says that requests must pause. Like `stop`, it waits for the request in flight. */
    pause: () => become('paused'),
    resume: () => become('running'),
    stop: () => become('stopped'),
  };
}
