// @tier slow
import { freshDatabase } from '@quorate/testing';
import Database from 'better-sqlite3';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { defineSaga, quorate, type QuorateOptions } from 'quorate';
import { memoryBackend } from 'quorate/distributed-lock/memory';
import { deferred, systemRuntime } from 'quorate/runtime';
import { afterAll, describe, expect, it } from 'vitest';

const [postgres, mysql] = await Promise.all([freshDatabase('postgres'), freshDatabase('mysql')]);
const pools = {
  postgres: new pg.Pool({ connectionString: postgres.url }),
  mysql: createPool({ uri: mysql.url }),
};
afterAll(async () => {
  await Promise.all([pools.postgres.end(), pools.mysql.end()]);
  await Promise.all([postgres.drop(), mysql.drop()]);
});

const HOUR = 3_600_000;
const hoursUntil = (time: Date | undefined) =>
  time && Math.round((time.getTime() - systemRuntime.now()) / HOUR);
const aborted = (signal: AbortSignal) =>
  new Promise((_, reject) => {
    signal.addEventListener('abort', () => {
      reject(signal.reason as Error);
    });
  });

describe.each([...Object.entries(pools), ['sqlite', new Database(':memory:')] as const])(
  'a drain with limits on %s',
  (_, db) => {
    const open = (options: Partial<QuorateOptions>) =>
      quorate({
        db,
        lockBackend: memoryBackend(),
        start: false,
        retention: false,
        onError: () => undefined,
        ...options,
      });

    it('says when the next retry, delayed event or saga is due', async () => {
      const nap = defineSaga('nap', (s, hours: number) => s.sleep('nap', hours * HOUR));
      const ask = defineSaga('ask', (s) => s.waitFor('answer'));
      const events = { later: () => undefined, failing: () => Promise.reject(new Error('no')) };
      await using q = await open({
        sagas: [nap, ask],
        events,
        relay: { backoff: { minMs: HOUR, maxMs: HOUR, jitter: 'none' } },
      });
      const next = async () => {
        const { workLeft, nextDueAt } = await q.drain({});
        return [workLeft, hoursUntil(nextDueAt)];
      };
      const publish = (message: { topic: string; deliverAt?: number }) =>
        q.db.transaction((tx) => q.outbox.publish(tx, { payload: 1, ...message }));
      await q.coordinator.begin(ask, { input: undefined });
      await publish({ topic: 'of another service' });
      expect(await next()).toEqual([false, undefined]);
      await q.coordinator.begin(nap, { input: 5 });
      expect(await next()).toEqual([false, 5]);
      await publish({ topic: 'later', deliverAt: systemRuntime.now() + 3 * HOUR });
      expect(await next()).toEqual([false, 3]);
      await publish({ topic: 'failing' });
      expect(await next()).toEqual([false, 1]);
      await q.topics.pause('failing');
      await publish({ topic: 'failing' });
      expect(await next()).toEqual([false, 3]);
    });

    it('takes no further work after its signal, and the next drain does the rest once', async () => {
      const stop = new AbortController();
      const handled: unknown[] = [];
      const handle = ({ payload }: { payload: unknown }): void => {
        handled.push(payload);
        stop.abort();
      };
      await using q = await open({ events: { counted: handle }, relay: { concurrency: 1 } });
      const all = Array.from({ length: 10 }, (_, at) => at);
      for (const at of all)
        await q.db.transaction((tx) =>
          q.outbox.publish(tx, { topic: 'counted', key: String(at), payload: at }),
        );
      expect(await q.drain({ signal: stop.signal, drainMs: HOUR })).toMatchObject({ workLeft: true });
      expect(handled).toHaveLength(1);
      expect(await q.drain({ signal: stop.signal })).toMatchObject({ workLeft: true });
      expect(await q.drain({})).toEqual({ workLeft: false, nextDueAt: undefined });
      expect(handled.sort()).toEqual(all);
    });

    it('cuts off a handler, a step and a job that hang, and a later drain runs them again', async () => {
      const begun = { event: deferred(), step: deferred(), job: deferred() };
      const [cutOff, done] = [[] as string[], [] as string[]];
      let hangs = true;
      const run = async (name: keyof typeof begun, signal: AbortSignal): Promise<void> => {
        begun[name].resolve();
        if (hangs) await aborted(signal).finally(() => cutOff.push(name));
        done.push(name);
      };
      const slow = defineSaga('slow', (s) => s.step('hang', { run: ({ signal }) => run('step', signal) }));
      await using q = await open({
        sagas: [slow],
        events: { slow: (_message, signal) => run('event', signal) },
        jobs: { slow: { cron: '0 0 29 2 *', run: (signal) => run('job', signal) } },
        relay: { maxAttempts: 1 },
      });
      await q.coordinator.begin(slow, { input: undefined });
      await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'slow', payload: 1 }));
      await q.jobs.runNow('slow');
      const stop = new AbortController();
      const drained = q.drain({ signal: stop.signal, drainMs: 0 });
      await Promise.all(Object.values(begun).map(({ promise }) => promise));
      stop.abort();
      expect(await drained).toMatchObject({ workLeft: true });
      hangs = false;
      await q.drain();
      expect([cutOff.sort(), done.sort()]).toEqual([
        ['event', 'job', 'step'],
        ['event', 'job', 'step'],
      ]);
    });
  },
);
