import { AsyncLocalStorage } from 'node:async_hooks';
import v8 from 'node:v8';
import { defineSaga, type FunctionSaga, replayDefinitions, saga, type SagaContext } from '@quorate/tcc-saga';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { fleet, refuse } from './support.js';

/** A bank whose transfers debit, wait and credit. */
function bank() {
  const open = new Set<string>();
  const debit = (s: SagaContext, to: string) =>
    s.step(`debit ${to}`, {
      run: () => (to === 'closed' ? refuse() : open.add(to).size),
      compensate: () => open.delete(to),
    });
  const transfer = async (s: SagaContext, to: string) => {
    await debit(s, to);
    await s.sleep(`settle ${to}`, 5_000);
    await s.step(`credit ${to}`, { run: () => open.delete(to) });
  };
  return { open, debit, transfer };
}

async function begin(definition: FunctionSaga, ...others: FunctionSaga[]) {
  const world = fleet(definition, ...others);
  const worker = world.start();
  await worker.begin(definition, { id: 'it', input: 0 });
  return { ...world, worker };
}

describe.each([true, false])('a branch of a function saga, with promise hooks: %s', (hasHooks) => {
  beforeEach(() => {
    // As on Bun.
    if (!hasHooks) vi.spyOn(v8.promiseHooks, 'createHook').mockImplementation(refuse);
  });
  afterEach(() => vi.restoreAllMocks());

  const kinds = hasHooks ? (['helper', 'map', 'race'] as const) : (['map', 'race'] as const);
  it.each(kinds)(
    'may fail before it is awaited, and compensates the saga if nobody catches its error: %s',
    async (kind) => {
      for (const catches of [true, false]) {
        const { open, debit, transfer } = bank();
        const { after } = await begin(
          defineSaga('late', async (s) => {
            const helper = () => transfer(s, 'closed');
            const branch = { helper, map: () => s.map([0], helper), race: () => s.race({ one: helper() }) }[
              kind
            ]();
            await debit(s, 'a');
            await s.sleep('cool off', 1_000);
            if (catches) await branch.catch(() => undefined);
          }),
        );
        expect([(await after(5_000)).status, open.size]).toEqual(
          catches ? ['completed', 1] : ['compensated', 0],
        );
      }
    },
  );

  it('runs to its end after a caught error of s.map', async () => {
    const { open, transfer } = bank();
    const { after } = await begin(
      defineSaga('caught', (s) => s.map(['a', 'b', 'closed'], (to) => transfer(s, to)).catch(() => 'told')),
    );
    expect([(await after(1_000)).status, open.size]).toEqual(['running', 2]);
    expect([(await after(6_000)).result, open.size]).toEqual(['told', 0]);
  });

  it.each(['cancel', 'skip'])('makes the saga stuck when it is half done, until a %s', async (order) => {
    const { open, transfer } = bank();
    const { after, client } = await begin(
      defineSaga('lost', (s) => s.race({ pay: transfer(s, 'a'), limit: s.sleep('limit', 1_000) })),
    );
    const { status, error } = await after(9_000);
    expect([status, error]).toEqual(['stuck', expect.stringMatching(/^BRANCH_NOT_FINISHED.*debit a/)]);
    await (order === 'cancel' ? client.cancel('it') : client.skip('it', 'debit a'));
    expect([(await after(2_000)).status, open.size]).toEqual(
      order === 'cancel' ? ['compensated', 0] : ['completed', 1],
    );
  });

  it('makes the saga stuck when it was started by forEach', async () => {
    const { transfer } = bank();
    const { after } = await begin(
      defineSaga('each', async (s) => {
        ['a', 'b'].forEach((to) => void transfer(s, to));
        await s.step('note', { run: () => 0, compensate: () => 0 });
      }),
    );
    expect((await after(9_000)).error).toMatch(/^BRANCH_NOT_FINISHED.* did "debit [ab]", "debit [ab]" still/);
  });

  it('ends at its wait if it has nothing to undo', async () => {
    const { debit } = bank();
    const { after } = await begin(
      defineSaga('harmless', async (s) => {
        const item = async (to: string) => {
          await debit(s, to);
          await Promise.race([s.waitFor(`confirm ${to}`), s.sleep(`limit ${to}`, 1_000)]);
        };
        const remind = async () => {
          for (;;) await s.sleep('day', 300).then(() => s.step('remind', { run: () => 0 }));
        };
        await Promise.all([debit(s, 'x'), debit(s, 'y')]);
        await s.race({ items: Promise.all([item('a'), item('b')]), never: remind() });
      }),
    );
    expect((await after(5_000)).status).toBe('completed');
  });

  it.each([0, 3_000])(
    'is undone if it is a child that lost a race which began after %i ms',
    async (delayMs) => {
      const rooms = new Set<string>();
      const book = defineSaga('book', (s, room: string) =>
        s.step('book', { run: () => (rooms.add(room), room), compensate: () => rooms.delete(room) }),
      );
      const trip = defineSaga('trip', async (s) => {
        const at = (input: string) => s.child(input, book, { input, compensate: () => rooms.delete(input) });
        const entrants = { near: at('near'), far: at('far') };
        if (delayMs > 0) await s.sleep('think', delayMs);
        return (await s.race(entrants)).value;
      });
      const { result } = await (await begin(trip, book)).after(9_000);
      expect([...rooms]).toEqual([result]);
    },
  );
});

describe('a living saga', () => {
  it.each(['function', 'declared'])('follows a cancellation during its last step: %s', async (kind) => {
    const step = { run: () => new Promise<void>((end) => runtime.setTimer(2_000, end)), compensate: () => 0 };
    const order =
      kind === 'function' ? defineSaga('order', (s) => s.step('a', step)) : saga('order').step('a', step);
    const { start, after, client, runtime } = fleet(order);
    await start().begin(order, { id: 'it', input: 0 });
    await after(100);
    await client.cancel('it');
    expect(await after(4_000)).toMatchObject({ status: 'compensated', reason: 'cancelled' });
  });

  it('keeps the runs of its loop from prune, counts a signal once, and reaches a new version', async () => {
    const make = (version: number) =>
      defineSaga(
        'sum',
        async (s: SagaContext<number, { add: number }>, before) => {
          const total = before + (await s.waitFor('add'));
          return total < 10 ? s.continueAs(total) : [total, version];
        },
        { version },
      );
    const [first, second] = [make(1), make(2)];
    const { after, client, runtime } = await begin(first, second);
    const handle = client.handle(first, 'it');
    for (const n of [1, 2, 1, 3, 2]) {
      await handle.signal('add', n, { dedupeKey: String(n) });
      await after(2_000);
      expect(await client.prune({ olderThanMs: 0, batchSize: 2 })).toBe(0);
    }
    await handle.signal('add', 4);
    await runtime.advance(2_000);
    expect((await handle.wait()).result).toEqual([10, 2]);
    expect(await client.prune({ olderThanMs: 0, batchSize: 2 })).toBe(4);
  });

  it('takes orders when it takes no more signals', async () => {
    const { after, client } = await begin(defineSaga('full', (s) => s.waitFor('end')));
    for (let n = 0; n < 1_000; n++) await client.signal('it', 'position', n);
    await expect(client.signal('it', 'end')).rejects.toMatchObject({ code: 'TOO_MANY_SIGNALS' });
    await client.cancel('it');
    expect((await after(2_000)).status).toBe('compensated');
  });

  it.each([2_000, 8_000])(
    'judges a signal after %i ms by its time, also while nothing runs',
    async (atMs) => {
      const wait = defineSaga(
        'wait',
        async (s) => (await s.waitFor('go', { timeoutMs: 5_000 })) !== s.timedOut,
      );
      const { after, client, worker, start } = await begin(wait);
      await after(10);
      await worker.close();
      await after(atMs);
      await client.signal('it', 'go');
      await after(9_000);
      start();
      expect((await after(2_000)).result).toBe(atMs < 5_000);
    },
  );

  it('takes new code if it has not started, and runs a step in the context around it', async () => {
    const tenant = new AsyncLocalStorage<string>();
    const old = defineSaga('mail', (s) => s.step('old', { run: () => 'old' }));
    const fresh = defineSaga('mail', (s) =>
      tenant.run('a', () => s.step('new', { run: () => tenant.getStore() })),
    );
    const { client, start, after } = fleet(old);
    await client.begin(old, { id: 'it', input: 0, delayMs: 1_000 });
    expect(await replayDefinitions([fresh], [await after(0)])).toEqual([]);
    start({ definitions: [fresh] });
    const { result, steps } = await after(3_000);
    expect([result, Object.keys(steps)]).toEqual(['a', ['new']]);
  });

  it('can be ended by force, which cancels its child', async () => {
    const child = defineSaga('child', (s) => s.waitFor('never'));
    const { after, client } = await begin(
      defineSaga('parent', (s) => s.child('c', child, { input: 0 })),
      child,
    );
    await after(2_000);
    const forced = { by: 'operator', why: 'settled by hand' };
    await client.forceEnd('it', forced);
    const ended = await after(2_000);
    expect([ended.status, ended.forced]).toEqual(['compensated', forced]);
    expect((await after(0, ended.steps['c']?.child)).status).toBe('compensated');
  });
});

it.each([false, true])(
  'draws a new UUID in a rerun, or asks first: drawn before a kept step: %s',
  async (isEarly) => {
    const keys: string[] = [];
    const { after, client } = await begin(
      defineSaga('order', async (s) => {
        const early = isEarly ? s.uuid() : undefined;
        await s.step('check', { run: () => 0 });
        const key = early ?? s.uuid();
        await s.step('charge', { run: () => keys.push(key), compensate: () => 0 });
        refuse();
      }),
    );
    await after(1_000);
    const { error } = await after(2_000, (await client.rerun('it', 'charge')).id);
    expect([keys.length, new Set(keys).size]).toEqual(isEarly ? [1, 1] : [2, 2]);
    expect(error).toMatch(isEarly ? /^RERUN_REPEATS_UUID/ : /^BRANCH_REFUSED/);
  },
);
