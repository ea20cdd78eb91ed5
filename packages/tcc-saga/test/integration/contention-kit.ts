// The tests of interrupted work, and of transactions that keep a worker out, that each store must pass.
import { deferred, type Runtime, sleep, systemRuntime } from '@quorate/runtime';
import { type Coordinator, declareTask, defineSaga, defineTask, taskClient } from '@quorate/tcc-saga';
import { expect, it, onTestFinished } from 'vitest';
import { range } from './task-client-kit.js';

export interface ContentionSite<Tx> {
  readonly open: (options: typeof OPTIONS & { readonly runtime: Runtime }) => Coordinator<Tx>;
  /** Makes the row of an instance due, now or some time ago. That ends its lease. */
  readonly expire: (id: string, agoMs?: number) => Promise<unknown>;
  /** Left out if the store has no transactions that run side by side. */
  readonly locks?:
    | {
        readonly transaction: <T>(work: (tx: Tx) => Promise<T>) => Promise<T>;
        readonly expireNotes: () => Promise<unknown>;
      }
    | undefined;
}

const LEASE_MS = 3_600_000;
const OPTIONS = { leaseMs: LEASE_MS, timeoutMs: 24 * LEASE_MS, pollMs: 50, onError: (): void => undefined };
const SOON = { timeout: 60_000, interval: 10 };

/** Real time that can jump ahead. A jump fires the long timers that it passes. */
function jumpingClock(): { runtime: Runtime; jump: (ms: number) => void; hasTimer: (ms: number) => boolean } {
  let aheadMs = 0;
  const monotonic = (): number => systemRuntime.monotonic() + aheadMs;
  const timers = new Set<{ ms: number; at: number; run: () => void }>();
  const setTimer: Runtime['setTimer'] = (ms, run, ...rest) => {
    if (ms < 120_000) return systemRuntime.setTimer(ms, run, ...rest);
    const timer = { ms, at: monotonic() + ms, run };
    timers.add(timer);
    return { cancel: () => void timers.delete(timer) };
  };
  return {
    runtime: { ...systemRuntime, monotonic, setTimer },
    hasTimer: (ms) => [...timers].some((timer) => timer.ms === ms),
    jump(ms) {
      aheadMs += ms;
      for (const timer of [...timers]) if (timer.at <= monotonic() && timers.delete(timer)) timer.run();
    },
  };
}

export function testContention<Tx>({ open, expire, locks }: ContentionSite<Tx>): void {
  function coordinator(runtime: Runtime = systemRuntime): Coordinator<Tx> {
    const opened = open({ ...OPTIONS, runtime });
    onTestFinished(() => opened.close({ drainMs: 0 }));
    return opened;
  }

  /** A worker with one slot. The input `stopsAt` runs until `gate` opens. */
  function worker(name: string, { kind = 'task', stopsAt = '', limits = {} } = {}) {
    const [{ runtime, ...clock }, ran, gate, reached] = [
      jumpingClock(),
      [] as string[],
      deferred(),
      deferred<AbortSignal>(),
    ];
    const run = async (input: string, { signal }: { signal: AbortSignal }): Promise<void> => {
      ran.push(input);
      if (input !== stopsAt) return;
      reached.resolve(signal);
      await gate.promise;
    };
    const [own, options] = [coordinator(runtime), { localConcurrency: 1 }];
    onTestFinished(() => gate.resolve());
    const saga = defineSaga(
      name,
      (s, input: string) => s.step('work', { run: (step) => run(input, step), timeoutMs: 24 * LEASE_MS }),
      { ...options, deadlineMs: 24 * LEASE_MS },
    );
    if (kind === 'task') own.register(defineTask(name, run, { ...options, ...limits }));
    else own.register(saga);
    const tasks = taskClient(coordinator(), declareTask<string>(name, limits));
    const begin = (input: string): Promise<unknown> =>
      kind === 'task'
        ? tasks.begin({ id: `${name}/${input}`, input })
        : own.begin(saga, { id: `${name}/${input}`, input });
    const start = (): Promise<AbortSignal> => own.start().then(() => reached.promise);
    return { own, ran, gate, ...clock, tasks, begin, start };
  }

  it.each(
    ['task', 'saga'].flatMap((kind) =>
      ['close', 'expiry', 'close expiry', 'expiry close'].map((how) => [kind, how]),
    ),
  )('keeps a %s in front after one interruption, but not after two: %s', async (kind, how) => {
    const name = `${kind}-${how.replace(' ', '-')}`;
    const last = worker(name, { kind });
    for (const input of ['first', 'second', 'third'])
      await last.begin(input).then(() => sleep(systemRuntime, 2));
    for (const interruption of how.split(' ')) {
      const { own, ran, start } = worker(name, { kind, stopsAt: 'first' });
      await start();
      expect(ran).toEqual(['first']);
      await (interruption === 'close' ? own.close({ drainMs: 0 }) : expire(`${name}/first`));
    }
    await last.own.drain();
    expect(last.ran).toEqual(how.includes(' ') ? ['second', 'third', 'first'] : ['first', 'second', 'third']);
  });

  it.each(['close', 'expiry'])(
    'lets a busy worker find a task after its %s, behind a higher priority',
    async (how) => {
      const name = `busy-${how}`;
      const [old, busy] = [worker(name, { stopsAt: 'first' }), worker(name, { stopsAt: '1' })];
      await old.begin('first');
      await old.start();
      await old.tasks.beginMany(range(4).map((at) => ({ input: String(at) })));
      await busy.start();
      await old.tasks.begin({ input: 'urgent', priority: 'high' });
      await (how === 'close'
        ? old.own.close({ drainMs: 0 })
        : expire(`${name}/first`).then(() => busy.jump(1_000)));
      busy.gate.resolve();
      await expect.poll(() => busy.ran.length, SOON).toBe(6);
      expect(busy.ran).toEqual(['0', '1', 'urgent', 'first', '2', '3']);
    },
  );

  if (locks === undefined) return;
  const { transaction, expireNotes } = locks;

  /** Makes a call in a transaction that stays open, and returns the function that commits it. */
  async function leaveOpen(call: (tx: Tx) => Promise<unknown>): Promise<() => Promise<void>> {
    const [called, done] = [deferred(), deferred()];
    const committed = transaction(async (tx) => {
      await call(tx);
      called.resolve();
      await done.promise;
    });
    const commit = (): Promise<void> => {
      done.resolve();
      return committed;
    };
    onTestFinished(commit);
    await Promise.race([called.promise, committed]);
    return commit;
  }

  /** Lets more than a lease pass for a worker whose row is locked. Each step waits until the worker has planned its next try. */
  async function outlastLease({ jump, hasTimer }: ReturnType<typeof worker>): Promise<void> {
    for (let step = 0; step < 11; step++) {
      jump(LEASE_MS / (step === 0 ? 3 : 12));
      await expect.poll(() => hasTimer(LEASE_MS / 12), SOON).toBe(true);
    }
  }

  it.each(['replace', 'cancel', 'signal'])(
    'keeps the lease of a living worker while a %s locks the row',
    async (call) => {
      const [name, kind] = [`locked-${call}`, call === 'signal' ? 'saga' : 'task'];
      const [living, rival, id] = [
        worker(name, { kind, stopsAt: 'first' }),
        worker(name, { kind }),
        `${name}/first`,
      ];
      await living.begin('first');
      const signal = await living.start();
      await expire(id);
      const commit = await leaveOpen((tx) => {
        if (call === 'signal') return rival.own.signal(id, 'news', null, { tx });
        return call === 'cancel'
          ? rival.tasks.cancel(id, { tx })
          : rival.tasks.begin({ id, input: 'newest', replace: true, tx });
      });
      await outlastLease(living);
      expect(signal.aborted).toBe(false);
      await commit();
      await rival.begin('other');
      await rival.own.drain();
      expect(rival.ran).toEqual(['other']);
      living.gate.resolve();
      await expect.poll(async () => (await rival.own.status(id))?.endedAt, SOON).toBeDefined();
      expect(living.ran).toEqual(call === 'replace' ? ['first', 'newest'] : ['first']);
    },
  );

  it('takes a task over only when the extension of its lease has expired too', async () => {
    const [frozen, rival, id] = [worker('frozen', { stopsAt: 'first' }), worker('frozen'), 'frozen/first'];
    await frozen.begin('first');
    await frozen.start();
    await expire(id);
    const request = transaction(async (tx) => {
      await rival.tasks.cancel(id, { tx });
      await outlastLease(frozen);
      throw new Error('rolled back');
    });
    await expect(request).rejects.toThrow('rolled back');
    await rival.own.drain();
    expect(rival.ran).toEqual([]);
    await expireNotes();
    await expect
      .poll(
        () =>
          expire(id)
            .then(() => rival.own.drain())
            .then(() => rival.ran),
        SOON,
      )
      .toEqual(['first']);
  });

  /** A task that has long been due, under transactions that overlap. Each `turn` lets three seconds pass for its worker. */
  async function underTraffic(name: string, options: object, limits = {}) {
    const [one, id] = [worker(name, { limits }), `${name}/twin`];
    await one.begin('twin');
    await expire(id, 10_000);
    const request = () =>
      leaveOpen(async (tx) =>
        expect(await one.tasks.begin({ id, input: 'again', ...options, tx })).toEqual({ id, created: false }),
      );
    let commit = await request();
    async function turn(): Promise<string[]> {
      const next = await request();
      await commit();
      commit = next;
      one.jump(3_000);
      await one.own.drain();
      return [...one.ran];
    }
    return { ...one, turn };
  }

  it.each([
    ['plain', {}, {}],
    ['once', { onceForMs: 0 }, {}],
    ['limited', { onceForMs: 0 }, { limit: { total: 1 } }],
  ])(
    'starts a twin that overlapping transactions have held for two seconds: %s',
    async (name, options, limits) => {
      const { turn } = await underTraffic(`starved-${name}`, options, limits);
      expect(await turn()).toEqual([]);
      await expect.poll(turn, SOON).toEqual(['twin']);
    },
  );

  it('does not count a pause against the holds of a twin', async () => {
    const { tasks, turn } = await underTraffic('paused', { onceForMs: 0 });
    await tasks.pause();
    for (let count = 0; count < 3; count++) await turn();
    await tasks.resume();
    expect(await turn()).toEqual([]);
  });

  it('begins a starved id again in the transaction that has removed it', async () => {
    const { own, ran, tasks, begin, jump } = worker('renewed');
    const twin = { id: 'renewed/old', input: 'new', onceForMs: 0 };
    await begin('old').then(() => expire(twin.id, 10_000));
    const commit = await leaveOpen((tx) => tasks.begin({ ...twin, tx }));
    for (let count = 0; count < 2; count++) await own.drain().then(() => jump(3_000));
    await commit();
    await transaction((tx) => tasks.remove(twin.id, { tx }).then(() => tasks.begin({ ...twin, tx })));
    await own.drain();
    expect(ran).toEqual(['new']);
  });
}
