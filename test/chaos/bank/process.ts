// The replica's process: its line to the runner, its timers and its wall clock.
/* eslint-disable no-restricted-imports -- the bank is a user's program, which has no Runtime */
export { setTimeout as sleep } from 'node:timers/promises';
/* eslint-enable no-restricted-imports */
import type { Note, Witnessed } from './protocol.js';

export function tell(note: Note): void {
  if (process.connected) process.send?.(note);
}

export function witness<Table extends keyof Witnessed>(table: Table, row: Witnessed[Table]): void {
  tell({ kind: 'fact', table, row } as Note);
}

/** Kills this process, as running out of memory would. The runner is told first. */
export function die(): Promise<never> {
  return new Promise(() =>
    process.send?.({ kind: 'dying' } satisfies Note, () => process.kill(process.pid, 'SIGKILL')),
  );
}

export function warn(error: unknown, prefix = ''): void {
  tell({ kind: 'warning', message: prefix + (error instanceof Error ? error.message : String(error)) });
}

/** Replaces `Date` in this process, and returns the function that sets how wrong it is. */
export function adjustableClock(): (offsetMs: number) => void {
  const TrueDate = Date;
  let offset = 0;
  const now = (): number => TrueDate.now() + offset;
  Object.assign(globalThis, {
    Date: new Proxy(TrueDate, {
      construct: (target, args, newTarget) =>
        Reflect.construct(target, args.length === 0 ? [now()] : args, newTarget),
      get: (target, name) => (name === 'now' ? now : Reflect.get(target, name)),
    }),
  });
  return (offsetMs) => {
    offset = offsetMs;
  };
}
