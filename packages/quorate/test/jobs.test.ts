// @tier slow
import Database from 'better-sqlite3';
import { defineSaga, type Job, type Quorate, quorate, type QuorateOptions } from 'quorate';
import { createLocks } from 'quorate/distributed-lock';
import { once } from 'quorate/distributed-lock/cron';
import { memoryLockSpace } from 'quorate/distributed-lock/memory';
import { jobPanel } from 'quorate/inspector/jobs';
import { sleep } from 'quorate/runtime';
import { createVirtualRuntime } from 'quorate/runtime/virtual';
import { testQuorate } from 'quorate/testing';
import { describe, expect, it } from 'vitest';

const [MINUTE, DAY] = [60_000, 86_400_000];

function stage() {
  const runtime = createVirtualRuntime();
  const space = memoryLockSpace({ runtime });
  const db = new Database(':memory:');
  db.function('unixepoch', { varargs: true }, () => (runtime.now() + 0.1) / 1_000);
  const coordinator = { pollMs: 600_000, leaseMs: 3_600_000 };
  const replica = (options: Partial<QuorateOptions>) =>
    quorate({ db, runtime, coordinator, lockBackend: space.backend(), onError: () => undefined, ...options });
  return { runtime, space, db, replica };
}

describe('the jobs of quorate', () => {
  it('may take the lock of their own name, which stays theirs', async () => {
    const { runtime, replica } = stage();
    const seen: unknown[] = [];
    const q: Quorate = await replica({
      jobs: {
        report: {
          everyMs: MINUTE,
          async run(_, lease) {
            seen.push(await q.locks.using('report', (__, { fence }) => fence === lease.fence));
            await (await q.locks.acquire('report')).release();
            await sleep(runtime, 10_000);
            seen.push(lease.held);
          },
        },
      },
    });
    await runtime.advance(MINUTE + 1_000);
    expect(await q.locks.tryAcquire('report')).toBeUndefined();
    await runtime.advance(20_000);
    expect(seen).toEqual([true, true]);
    await q.close();
  });

  it.each([
    ['repeat', ['aborted', 'done'], 'succeeded'],
    ['fail', ['aborted'], 'failed'],
  ] as const)(
    'stop when they lose their lock, and with interrupted: %s',
    async (interrupted, ends, outcome) => {
      const { runtime, space, replica } = stage();
      let isCut = false;
      const lockBackend = new Proxy(
        { ...space.backend() },
        {
          get(target, name) {
            const member: unknown = Reflect.get(target, name);
            if (typeof member !== 'function') return member;
            return (...args: unknown[]): unknown =>
              isCut ? Promise.reject(new Error('the locks are away')) : Reflect.apply(member, target, args);
          },
        },
      );
      const seen: { tick: string; fence: unknown; end: string }[] = [];
      const run: Job['run'] = async (signal, { fence }, { id }) => {
        isCut = seen.length === 0;
        const end = await sleep(runtime, isCut ? 5 * MINUTE : 1, { signal }).then(
          () => 'done',
          () => 'aborted',
        );
        isCut = false;
        // It returns as if all was well, but a run without its lock must not count as a success.
        seen.push({ tick: id, fence, end });
      };
      const q = await replica({
        lockBackend,
        jobs: {
          report: { everyMs: 10 * MINUTE, interrupted, run },
        },
      });
      await runtime.advance(13 * MINUTE);
      expect(seen.map(({ end }) => end)).toEqual(ends);
      expect(new Set(seen.map(({ tick }) => tick)).size).toBe(1);
      expect(new Set(seen.map(({ fence }) => fence)).size).toBe(ends.length);
      expect(await q.jobs.runs('report')).toMatchObject([{ outcome }]);
      await q.close({ drainMs: 0 });
    },
  );

  it('do not pass their lock on to a saga that they begin', async () => {
    const { runtime, replica } = stage();
    const seen: string[] = [];
    const bill = defineSaga('bill', (s) =>
      s.step('bill', { run: () => q.locks.using('billing', () => seen.push('step')) }),
    );
    const run = async () => {
      await q.coordinator.begin(bill, { input: undefined });
      await sleep(runtime, 2_000);
      seen.push('job');
    };
    await using q: Quorate = await replica({ sagas: [bill], jobs: { billing: { everyMs: DAY, run } } });
    await q.jobs.runNow('billing');
    for (let turn = 0; turn < 50; turn++) await runtime.advance(100);
    expect(seen).toEqual(['job', 'step']);
  });

  it('keep their lock for work under it that they did not wait for', async () => {
    const { runtime, replica } = stage();
    const run = () => void q.locks.using('report', () => sleep(runtime, MINUTE));
    await using q: Quorate = await replica({ jobs: { report: { everyMs: 5 * MINUTE, run } } });
    await runtime.advance(5.5 * MINUTE);
    expect(await q.locks.tryAcquire('report')).toBeUndefined();
    await runtime.advance(MINUTE);
    expect(await q.locks.tryAcquire('report')).toBeDefined();
  });

  it.each(['a request', 'a script'])('wait for %s that holds their lock', async (holder) => {
    const { runtime, space, replica } = stage();
    await using script = createLocks(space.backend(), { runtime });
    let runs = 0;
    await using q = await replica({ jobs: { report: { everyMs: 5 * MINUTE, run: () => runs++ } } });
    const lease = await (holder === 'a script' ? script : q.locks).acquire('report');
    await runtime.advance(6 * MINUTE);
    expect([runs, q.health().lastError?.message]).toEqual([
      0,
      expect.stringMatching(/lock "report" is taken/),
    ]);
    await lease.release();
    await runtime.advance(2_000);
    expect([runs, q.health().status]).toEqual([1, 'working']);
  });

  it.each([
    ['first', -1_000, ['old', 'old']],
    ['second', 5_000, ['new', 'new']],
  ])(
    'run each tick once beside a replica that knows only the lock and comes %s',
    async (_, lateMs, expected) => {
      const { runtime, space, replica } = stage();
      const ran: string[] = [];
      await using q = await replica({ jobs: { report: { everyMs: MINUTE, run: () => ran.push('new') } } });
      await using old = createLocks(space.backend(), { runtime });
      await runtime.advance(MINUTE + lateMs);
      for (let tick = 0; tick < 2; tick++) {
        await once(old, 'report', () => ran.push('old'), { atLeastMs: MINUTE / 2 });
        await runtime.advance(tick === 0 ? MINUTE : 10_000);
      }
      expect(ran).toEqual(expected);
      expect(await q.jobs.runs('report')).toHaveLength(2);
    },
  );

  it('are healthy again soon after a short failure of the pruning', async () => {
    const { runtime, db, replica } = stage();
    await using q = await replica({ start: false });
    await q.drain();
    await runtime.advance(61 * MINUTE);
    db.exec('alter table outbox_retained_inbox rename to away');
    await q.drain();
    db.exec('alter table away rename to outbox_retained_inbox');
    await q.start();
    expect(q.health().status).toBe('degraded');
    await runtime.advance(10_000);
    expect(q.health().status).toBe('working');
  });

  it('prune an inbox that only another replica has used', async () => {
    const { runtime, replica } = stage();
    const retention = { inboxMs: MINUTE };
    await using user = await replica({ retention, start: false });
    await user.inbox('billing').transaction(user.db, 'message-1', () => undefined);
    await user.close();
    await using other = await replica({ retention, start: false });
    await other.drain();
    await runtime.advance(61 * MINUTE);
    await other.drain();
    expect((await other.db.query('select 1 from inbox_seen')).rows).toEqual([]);
  });

  it.each([false, { inboxMs: DAY }] as const)(
    'keep the inbox of a service whose retention is %j',
    async (retention) => {
      const { runtime, replica } = stage();
      await using user = await replica({ retention, start: false });
      await user.db.transaction((tx) => user.inbox('billing').once(tx, 'message-1', () => undefined));
      await user.close();
      await using other = await replica({ retention: { inboxMs: MINUTE }, start: false });
      await other.drain();
      await runtime.advance(61 * MINUTE);
      await other.drain();
      expect((await other.db.query('select 1 from outbox_retained_inbox')).rows).toHaveLength(1);
      expect((await other.db.query('select 1 from inbox_seen')).rows).toHaveLength(1);
    },
  );

  it('follow cron and retry in testQuorate, and show a failure on the overview', async () => {
    const hours: number[] = [];
    await using q = await testQuorate({
      db: new Database(':memory:'),
      onError: () => undefined,
      jobs: {
        billing: {
          cron: '0 3 * * *',
          timeZone: 'Asia/Tokyo',
          maxAttempts: 2,
          run(_signal, _lease, { at }) {
            hours.push(new Date(at).getUTCHours());
            throw new Error('the disk is full');
          },
        },
      },
    });
    const [{ nextTickAt } = { nextTickAt: 0 }] = await q.jobs.list();
    await q.advance((nextTickAt ?? 0) - q.now() + 1.5 * DAY);
    expect(hours).toEqual([18, 18, 18, 18]);
    const panel = jobPanel(q.jobs);
    expect((await panel.report?.())?.problems).toMatchObject([
      { id: 'billing', text: expect.stringMatching(/billing failed.*disk is full/) as string },
    ]);
    expect((await panel.item?.('billing'))?.attempts?.[0]?.stack).toContain('jobs.test.ts');
    await panel.actions?.['run']?.run('billing');
    await q.drain();
    await q.advance(MINUTE);
    expect((await panel.item?.('billing'))?.timeline).toMatchObject([
      { label: expect.stringContaining('by hand') as string, note: 'failed after 2 attempts' },
      { tone: 'bad' },
      { tone: 'bad' },
    ]);
  });
});
