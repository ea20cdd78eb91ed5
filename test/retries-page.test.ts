// @tier slow
// The figures of docs/quorate/retries.md, compared with work that keeps failing in virtual time.
import { readFileSync } from 'node:fs';
import { memoryBroker } from '@quorate/brokers';
import { sendWebhooks } from '@quorate/http';
import type { BackoffOptions } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import Database from 'better-sqlite3';
import { BranchRefused, defineSaga, defineTask } from 'quorate';
import { type TestQuorate, testQuorate, type TestQuorateOptions } from 'quorate/testing';
import { expect, it } from 'vitest';

/** Without jitter, each delay is its bound. */
const EXACT = { jitter: 'none' } as const;
/** Without delays, one drain makes all attempts. */
const AT_ONCE = { minMs: 0 };

/** Lets one kind of work fail until it gives up, and returns the times of its attempts. */
type Trial = (backoff: BackoffOptions, attempts?: number) => Promise<number[]>;

/** The options of a service with the failing work, and the call that begins that work. */
type Service = Omit<TestQuorateOptions, 'db'> & { begin: (q: TestQuorate) => Promise<unknown> };

function inService(
  create: (fail: () => never, backoff: BackoffOptions, attempts?: number) => Service,
): Trial {
  return async (backoff, attempts) => {
    const times: number[] = [];
    const { begin, ...options } = create(
      () => {
        times.push(q.now());
        throw new Error('down');
      },
      backoff,
      attempts,
    );
    const db = new Database(':memory:');
    const q: TestQuorate = await testQuorate({ ...options, db, retention: false, onError: () => undefined });
    await begin(q);
    for (;;) {
      const { nextDueAt } = await q.drain({});
      const waitMs = (nextDueAt?.getTime() ?? Infinity) - q.now();
      if (waitMs > 86_400_000) break;
      await q.advance(Math.max(1, waitMs));
    }
    await q.close();
    db.close();
    return times;
  };
}

const given = (option: string, attempts: number | undefined) =>
  attempts === undefined ? {} : { [option]: attempts };
const publish = (q: TestQuorate) =>
  q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'mail', payload: {} }));

const TRIALS: Record<string, Trial> = {
  event: inService((handle, backoff, attempts) => ({
    events: { mail: { handle, backoff, ...given('maxAttempts', attempts) } },
    begin: publish,
  })),
  task: inService((fail, backoff, attempts) => {
    const task = defineTask('mail', fail, { backoff, ...given('maxAttempts', attempts) });
    return { tasks: [task], begin: (q) => q.task(task).begin({ input: undefined }) };
  }),
  'saga step': inService((run, backoff, attempts) => {
    const retry = { ...backoff, ...given('attempts', attempts) };
    const saga = defineSaga('order', (s) => s.step('pay', { run, retry }));
    return { sagas: [saga], begin: (q) => q.coordinator.begin(saga, { input: undefined }) };
  }),
  compensation: inService((compensate, backoff, attempts) => {
    const retry = { ...backoff, ...given('compensationAttempts', attempts) };
    const saga = defineSaga('order', async (s) => {
      await s.step('pay', { run: () => undefined, compensate, retry });
      throw new BranchRefused('no van');
    });
    return { sagas: [saga], begin: (q) => q.coordinator.begin(saga, { input: undefined }) };
  }),
  'scheduled job': inService((run, backoff, attempts) => ({
    // Its next tick is decades away.
    jobs: { report: { everyMs: 3e12, run, backoff, ...given('maxAttempts', attempts) } },
    begin: async (q) => {
      await q.drain();
      await q.jobs.runNow('report');
    },
  })),
  webhook: inService((handle, backoff, attempts) => {
    const sender = sendWebhooks({ endpoint: () => null, backoff, ...given('maxAttempts', attempts) });
    return { events: { mail: { ...sender, concurrency: 1, handle } }, begin: publish };
  }),
  '`broker.subscribe`': async (backoff, attempts) => {
    const times: number[] = [];
    const runtime = createVirtualRuntime();
    const broker = memoryBroker({ runtime, onError: () => undefined });
    const fail = () => {
      times.push(runtime.now());
      throw new Error('down');
    };
    await broker.subscribe(['mail'], 'group', fail, {
      retry: { ...backoff, ...given('attempts', attempts) },
    });
    const db = new Database(':memory:');
    const q = await testQuorate({ db, service: 'shop', broker, publishes: ['mail'] });
    await publish(q);
    await q.drain();
    await runtime.advance(3_600_000);
    await Promise.all([q.close(), broker.close()]);
    db.close();
    return times;
  },
};

const UNITS = [
  ['days', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1_000],
] as const;

/** A time in the largest unit of which it has two, or in seconds from one second on. */
function written(ms: number): string {
  const [unit, size] = UNITS.find(([name, size]) => ms >= (name === 's' ? size : 2 * size)) ?? ['ms', 1];
  return `${String(Math.round(ms / size))} ${unit}`;
}

const page = readFileSync(new URL('../docs/quorate/retries.md', import.meta.url), 'utf8');

/** The rows of the table below a heading, each by the names of its columns. */
function tableOf(heading: string): Record<string, string | undefined>[] {
  const [table = ''] = /(?:^\|.*\n)+/m.exec(page.slice(page.indexOf(`## ${heading}\n`))) ?? [];
  const [heads = [], , ...rows] = table
    .trim()
    .split('\n')
    .map((line) => line.split('|').map((cell) => cell.trim()));
  return rows.map((row) => Object.fromEntries(heads.map((head, at) => [head, row[at]])));
}

it('has a trial for each kind of work on the page', () => {
  expect(tableOf('Retry defaults').map((row) => row['Work'])).toEqual(Object.keys(TRIALS));
});

it.each(Object.entries(TRIALS))('states the attempts and delays of: %s', async (work, trial) => {
  const usual = (await trial(AT_ONCE)).length;
  const times = await trial(EXACT, 30);
  const between = (from: number, to: number) => (times[to - 1] ?? NaN) - (times[from - 1] ?? NaN);
  expect(tableOf('Retry defaults').find((row) => row['Work'] === work)).toMatchObject({
    Attempts: String(usual),
    '`minMs`': written(between(1, 2)),
    '`maxMs`': written(between(29, 30)),
  });

  const sums = tableOf('How long the attempts last');
  expect(sums.map((row) => row[work])).toEqual(
    [5, 10, 15, 20, 25, 30].map((attempts) => {
      // Jitter halves the delays on average.
      const sum = written(between(1, attempts) / 2);
      return attempts === usual ? `**${sum}**` : sum;
    }),
  );
});
