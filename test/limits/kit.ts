// A limit is a limit, and a worker takes only what it can start: the rules, each as a test of any row.
import { deferred } from '@quorate/runtime';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { Row, Rule, Settings, Site, Worker } from './row.js';

/** Long enough for a limit that bends after a second to show it. */
const A_WHILE_MS = 1_300;

const range = (count: number, from = 0): number[] => Array.from({ length: count }, (_, at) => from + at);

interface Call {
  readonly by: string;
  readonly queue: string;
  readonly id: number;
  readonly signal: AbortSignal;
  readonly end: () => void;
}

/** The work of one test. Each call ignores its signal, and goes on until the test ends it. */
class Trial {
  readonly begun: Call[] = [];
  readonly running = new Set<Call>();
  /** The most calls that ran at a time. */
  most = 0;
  readonly #workers: Worker[] = [];
  #isHolding = true;

  constructor(readonly site: Site) {
    onTestFinished(async () => {
      this.letGo();
      await Promise.all([...this.#workers.map((one) => one.close({ drainMs: 0 })), site.pass(50)]);
    });
  }

  async start(settings: Omit<Settings, 'work'>, by = 'first'): Promise<Worker> {
    const work: Settings['work'] = async (queue, id, signal) => {
      const ended = deferred();
      const call = { by, queue, id, signal, end: ended.resolve };
      this.begun.push(call);
      this.most = Math.max(this.most, this.running.add(call).size);
      if (this.#isHolding) await ended.promise;
      this.running.delete(call);
    };
    const worker = await this.site.start({ ...settings, work });
    this.#workers.push(worker);
    return worker;
  }

  /** Ends all calls, and lets further ones end at once. */
  letGo(): void {
    this.#isHolding = false;
    for (const call of this.running) call.end();
  }

  count(where: Partial<Pick<Call, 'by' | 'queue'>> = {}): number {
    return [...this.running].filter(
      ({ by, queue }) => by === (where.by ?? by) && queue === (where.queue ?? queue),
    ).length;
  }

  async until(read: () => unknown, expected: unknown): Promise<void> {
    for (let ms = 0; ms < 40_000 && read() !== expected; ms += 25) await this.site.pass(25);
    expect(read()).toBe(expected);
  }

  /** Waits for a value, and checks that it lasts. */
  async staysAt(read: () => unknown, expected: unknown): Promise<void> {
    await this.until(read, expected);
    await this.site.pass(A_WHILE_MS);
    expect(read()).toBe(expected);
  }
}

const RULES: Record<Rule, readonly [title: string, (trial: Trial, row: Row) => Promise<void>]> = {
  'default slots': [
    'a queue that hangs fills its own slots, and starves no other',
    async (trial, { defaultSlots }) => {
      await trial.start({ queues: { a: {}, b: {} } });
      await trial.site.add('a', range(defaultSlots + 10));
      await trial.staysAt(() => trial.count(), defaultSlots);
      await trial.site.add('b', [0]);
      await trial.until(() => trial.count({ queue: 'b' }), 1);
    },
  ],
  'own slots': [
    'an option sets the slots of a queue, and they can be changed while it works',
    async (trial) => {
      const worker = await trial.start({ queues: { a: { localConcurrency: 2 } } });
      await trial.site.add('a', range(12));
      await trial.staysAt(() => trial.count(), 2);
      await worker.setLocalConcurrency?.('a', 4);
      await trial.until(() => trial.count(), 4);
      await worker.setLocalConcurrency?.('a', 1);
      for (const call of trial.running) call.end();
      await trial.staysAt(() => trial.begun.length, 5);
      expect(trial.most).toBe(4);
    },
  ],
  total: [
    'a concurrency is the total of all queues',
    async (trial) => {
      await trial.start({ queues: { a: { localConcurrency: 5 }, b: {} }, concurrency: 3 });
      for (const queue of ['a', 'b']) await trial.site.add(queue, range(5));
      await trial.staysAt(() => trial.count(), 3);
      trial.letGo();
      await trial.until(() => trial.begun.length, 10);
      expect(trial.most).toBe(3);
    },
  ],
  'overdue work': [
    'work holds its slot past its time limit, and the health says so',
    async (trial) => {
      const worker = await trial.start({ queues: { a: { timeoutMs: 200 } }, concurrency: 2 });
      await trial.site.add('a', range(4));
      await trial.staysAt(() => trial.begun.filter(({ signal }) => signal.aborted).length, 2);
      await trial.until(
        () => (worker.health().lastError as { code?: string } | undefined)?.code,
        'SLOTS_BLOCKED',
      );
      expect(worker.health().status).not.toBe('working');
      trial.letGo();
      await trial.until(() => new Set(trial.begun.map(({ id }) => id)).size, 4);
      expect(trial.most).toBe(2);
    },
  ],
  'shared limit': [
    'work holds its place under a shared limit past its time limit',
    async (trial) => {
      for (const by of ['first', 'second'])
        await trial.start({ queues: { a: { sharedLimit: 1, timeoutMs: 200 } } }, by);
      await trial.site.add('a', range(2));
      await trial.staysAt(() => trial.begun[0]?.signal.aborted, true);
      trial.letGo();
      await trial.until(() => trial.begun.length >= 3, true);
      expect(trial.most).toBe(1);
    },
  ],
  claims: [
    'a busy process leaves the work that it cannot start to another',
    async (trial) => {
      const queues = { a: { localConcurrency: 2 } };
      await trial.start({ queues });
      await trial.site.add('a', range(20));
      await trial.until(() => trial.count(), 2);
      await trial.start({ queues }, 'second');
      await trial.until(() => trial.count({ by: 'second' }), 2);
      expect(new Set(trial.begun.map(({ id }) => id)).size).toBe(4);
    },
  ],
  close: [
    'a closing process begins nothing, and lets its work end',
    async (trial) => {
      const worker = await trial.start({ queues: { a: { localConcurrency: 2 } } });
      await trial.site.add('a', range(6));
      await trial.until(() => trial.count(), 2);
      let isClosed = false;
      void worker.close({ drainMs: 30_000 }).then(() => (isClosed = true));
      trial.begun[0]?.end();
      await trial.site.add('a', range(2, 6));
      await trial.staysAt(() => trial.begun.length, 2);
      expect([isClosed, trial.begun[1]?.signal.aborted]).toEqual([false, false]);
      trial.letGo();
      await trial.until(() => isClosed, true);
      expect(trial.begun).toHaveLength(2);
    },
  ],
  waiting: [
    'the wait for a slot does not count against a time limit',
    async (trial) => {
      await trial.start({ queues: { a: { localConcurrency: 1, timeoutMs: 2_000 } } });
      await trial.site.add('a', range(8));
      for (const at of range(8)) {
        await trial.until(() => trial.begun.length, at + 1);
        await trial.site.pass(300);
        expect(trial.begun[at]?.signal.aborted).toBe(false);
        trial.begun[at]?.end();
      }
      expect(new Set(trial.begun.map(({ id }) => id)).size).toBe(8);
    },
  ],
  'blocked loop': [
    'work that blocks the event loop past its lease is done once, if nobody has taken it over',
    async (trial) => {
      const worker = await trial.start({ queues: { a: { timeoutMs: 600_000 } } });
      await trial.site.add('a', [0]);
      await trial.until(() => trial.count(), 1);
      expect(worker.block).toBeDefined();
      await worker.block?.();
      await trial.site.pass(50);
      trial.letGo();
      await trial.site.pass(A_WHILE_MS);
      await worker.close({ drainMs: 0 });
      await trial.start({ queues: { a: {} } }, 'second');
      await trial.site.pass(A_WHILE_MS);
      expect(trial.begun).toHaveLength(1);
    },
  ],
};

/** Declares a test for each rule of each row. */
export function checkRows(rows: Record<string, Row>): void {
  describe.each(Object.entries(rows))('%s', (_, row) => {
    const rules = Object.entries(RULES).filter(([rule]) => row.exempt?.[rule as Rule] === undefined);
    it.each(rules.map(([, rule]) => rule))('%s', { timeout: 60_000 }, async (_title, check) => {
      await check(new Trial(await row.open()), row);
    });
  });
}
