import { AsyncLocalStorage } from 'node:async_hooks';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { seededRandom } from '@quorate/runtime';
import { DeadlineEntry, Deadlines } from '@quorate/runtime/internal';
import { describe, expect, it } from 'vitest';

class Entry extends DeadlineEntry {
  expiredAtMs: number | undefined;

  constructor(readonly now: () => number) {
    super();
  }

  expired(): void {
    this.expiredAtMs = this.now();
  }
}

describe('Deadlines', () => {
  it('fires each entry at its millisecond unless it was removed, on one timer', async () => {
    const runtime = createVirtualRuntime();
    const deadlines = new Deadlines(runtime);
    const random = seededRandom(1);
    const entries = Array.from({ length: 5_000 }, () => {
      const dueMs = random() * 10_000;
      const entry = new Entry(() => runtime.monotonic());
      deadlines.add(entry, dueMs);
      expect(runtime.pendingTimers).toBe(1);
      return { entry, dueMs, removed: random() < 0.7 };
    });
    for (const { entry, removed } of entries) if (removed) deadlines.remove(entry);
    await runtime.advance(10_001);
    for (const { entry, dueMs, removed } of entries) {
      expect(entry.expiredAtMs).toBe(removed ? undefined : Math.ceil(dueMs));
    }
    expect(runtime.pendingTimers).toBe(0);
  });

  it('runs callbacks in nobody’s async context', async () => {
    const runtime = createVirtualRuntime();
    const context = new AsyncLocalStorage<string>();
    const deadlines = context.run('the maker', () => new Deadlines(runtime));
    const seen: (string | undefined)[] = [];
    for (const dueMs of [10, 20]) {
      const entry = new Entry(() => runtime.monotonic());
      entry.expired = () => seen.push(context.getStore());
      context.run('a caller', () => deadlines.add(entry, dueMs));
    }
    await context.run('the clock', () => runtime.advance(30));
    expect(seen).toEqual([undefined, undefined]);
  });

  it('takes entries while others expire, and cancels its timer when cleared', async () => {
    const runtime = createVirtualRuntime();
    const deadlines = new Deadlines(runtime);
    const later = new Entry(() => runtime.monotonic());
    const first = new Entry(() => runtime.monotonic());
    first.expired = () => deadlines.add(later, runtime.monotonic() + 5);
    deadlines.add(first, 10);
    await runtime.advance(20);
    expect(later.expiredAtMs).toBe(15);
    const never = new Entry(() => runtime.monotonic());
    deadlines.add(never, 100);
    deadlines.clear();
    deadlines.remove(never);
    expect(runtime.pendingTimers).toBe(0);
    await runtime.advance(200);
    expect(never.expiredAtMs).toBeUndefined();
  });
});
