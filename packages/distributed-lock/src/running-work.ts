/** Tells the calls of work under a lock from those of other code. */
import { AsyncLocalStorage } from 'node:async_hooks';

interface Frame {
  readonly locks: object;
  isRunning: boolean;
}

const frames = /* @__PURE__ */ new AsyncLocalStorage<readonly Frame[]>();

/** Runs `work` as work of `locks`. */
export async function runAsWorkOf<T>(locks: object, work: () => Promise<T>): Promise<T> {
  const frame: Frame = { locks, isRunning: true };
  const around = frames.getStore()?.filter(({ isRunning }) => isRunning) ?? [];
  try {
    return await frames.run([...around, frame], work);
  } finally {
    frame.isRunning = false;
  }
}

/** Whether the calling code belongs to work of `locks` that has not returned. */
export function isWorkOf(locks: object): boolean {
  return frames.getStore()?.some((frame) => frame.isRunning && frame.locks === locks) ?? false;
}
