import { abortable } from '@quorate/runtime';
import {
  barrier,
  BranchRefused,
  type Coordinator,
  createCoordinator,
  describeInstance,
  drawInstance,
  saga,
  tccSagaEvents,
} from '@quorate/tcc-saga';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { deferred, nextEvent, sagaDatabase, type TestDatabase, uniqueId } from './support.js';

let database: TestDatabase;
const open: Coordinator[] = [];

beforeAll(async () => {
  database = await sagaDatabase();
  await database.db.query('create table effect (gid text, step text, op text)');
});

afterEach(async () => {
  for (const coordinator of open.splice(0)) await coordinator.close({ drainMs: 0 });
});

afterAll(() => database.drop());

const fast = { minMs: 1, maxMs: 5 };

function coordinate(
  definitions: Parameters<typeof createCoordinator>[0]['definitions'],
  options: { readonly leaseMs?: number } = {},
): Coordinator {
  const coordinator = createCoordinator({
    db: database.db,
    definitions: definitions ?? [],
    pollMs: 50,
    onError: () => undefined,
    ...options,
  });
  open.push(coordinator);
  coordinator.start();
  return coordinator;
}

describe('a saga', () => {
  it('hands the results of its steps on, and ends with its hook', async () => {
    const trip = saga<{ to: string }>(uniqueId('trip'))
      .step('flight', {
        run: ({ input }) => ({ seat: `12A to ${input.to}` }),
        compensate: 'none',
      })
      .step('hotel', {
        run: ({ outputs }) => outputs.flight.seat.length,
        compensate: 'none',
      })
      .onCompleted((tx, { id, outputs }) =>
        tx.query('insert into effect values ($1, $2, $3)', [id, outputs.flight?.seat, outputs.hotel]),
      );
    const coordinator = coordinate([trip]);
    const { id } = await coordinator.begin(trip, { input: { to: 'Oslo' } });
    expect(await coordinator.wait<typeof trip>(id)).toMatchObject({
      status: 'completed',
      outputs: { flight: { seat: '12A to Oslo' }, hotel: 11 },
    });
    const { rows } = await database.db.query('select step, op from effect where gid = $1', [id]);
    expect(rows).toEqual([{ step: '12A to Oslo', op: '11' }]);
  });

  it('undoes in reverse order what may have had an effect, and nothing else', async () => {
    const calls: string[] = [];
    const step = (name: string, fails?: () => never) => ({
      run: () => {
        calls.push(`run ${name}`);
        fails?.();
      },
      compensate: () => void calls.push(`undo ${name}`),
      retry: { attempts: 2, ...fast },
    });
    const order = saga(uniqueId('order'))
      .step('a', step('a'))
      .step(
        'b',
        step('b', () => {
          throw new Error('who knows');
        }),
      );
    const refused = saga(uniqueId('refused'))
      .step('a', step('a'))
      .step(
        'b',
        step('b', () => {
          throw new BranchRefused('no');
        }),
      );
    const coordinator = coordinate([order, refused]);
    const first = await coordinator.begin(order, { input: null });
    expect(await coordinator.wait(first.id)).toMatchObject({
      status: 'compensated',
      reason: 'failed',
      errors: { b: 'who knows' },
    });
    expect(calls.splice(0)).toEqual(['run a', 'run b', 'run b', 'undo b', 'undo a']);
    const second = await coordinator.begin(refused, { input: null });
    expect(await coordinator.wait(second.id)).toMatchObject({ reason: 'refused' });
    expect(calls).toEqual(['run a', 'run b', 'undo a']);
  });

  it('only goes forward after its pivot', async () => {
    let failures = 3;
    const order = saga(uniqueId('order'))
      .step('pay', { run: () => 'paid', pivot: true })
      .step('ship', {
        run: () => {
          if (failures-- > 0) throw new BranchRefused('no van');
        },
        retry: { attempts: 1, ...fast },
      });
    const coordinator = coordinate([order]);
    const { id } = await coordinator.begin(order, { input: null });
    expect((await coordinator.wait(id)).status).toBe('completed');
    expect(failures).toBe(-1);
  });

  it('leaves a compensation that keeps failing to people, and undoes the rest', async () => {
    const undone: string[] = [];
    let broken = true;
    const order = saga(uniqueId('order'))
      .step('a', { run: () => 1, compensate: () => void undone.push('a') })
      .step('b', {
        run: () => 2,
        compensate: () => {
          if (broken) throw new Error('the refund desk is closed');
          undone.push('b');
        },
        retry: { compensationAttempts: 2, ...fast },
      })
      .step('c', {
        run: () => {
          throw new BranchRefused('no');
        },
        compensate: 'none',
      });
    const coordinator = coordinate([order]);
    const stuck = nextEvent(tccSagaEvents.stuck, (event) => event.definition === order.name);
    const { id } = await coordinator.begin(order, { input: null });
    expect(await stuck).toMatchObject({ status: 'stuck', errors: { b: 'the refund desk is closed' } });
    expect(undone).toEqual(['a']);
    broken = false;
    await coordinator.retry(id, { by: 'anna' });
    expect((await coordinator.wait(id)).status).toBe('compensated');
    expect(undone).toEqual(['a', 'b']);
    const instance = await coordinator.status(id);
    if (instance === undefined) expect.fail('it is gone');
    expect(describeInstance(instance)).toMatch(/order: retry by anna[^]*b compensated/);
    expect(drawInstance(instance)).toMatch(/^sequenceDiagram\n/);
  });

  it('begins once for each business key, and with the transaction that it is part of', async () => {
    const order = saga(uniqueId('order')).step('a', { run: () => 1, compensate: 'none' });
    const coordinator = coordinate([order]);
    const begin = () => coordinator.begin(order, { input: null, dedupeKey: 'order 17' });
    const [first, second] = [await begin(), await begin()];
    expect(second).toEqual({ id: first.id, created: false });
    const id = uniqueId('rolled back');
    const rolledBack = database.db.transaction(async (tx) => {
      await coordinator.begin(order, { input: null, id, tx });
      throw new Error('changed my mind');
    });
    await expect(rolledBack).rejects.toThrow('changed my mind');
    expect(await coordinator.status(id)).toBeUndefined();
  });

  it('turns back on a cancellation and at its deadline', async () => {
    const step = {
      run: ({ signal }: { signal: AbortSignal }) => abortable(new Promise(() => {}), signal),
      compensate: () => undefined,
    };
    const slow = saga(uniqueId('slow')).step('a', step);
    const late = saga(uniqueId('late'), { deadlineMs: 100 }).step('a', step);
    const coordinator = coordinate([slow, late]);
    const { id } = await coordinator.begin(slow, { input: null });
    await coordinator.cancel(id);
    expect(await coordinator.wait(id)).toMatchObject({ status: 'compensated', reason: 'cancelled' });
    const other = await coordinator.begin(late, { input: null });
    expect(await coordinator.wait(other.id)).toMatchObject({ status: 'compensated', reason: 'deadline' });
  });

  it('waits for a time and for signals, in the database', async () => {
    const order = saga(uniqueId('order'))
      .sleep('cool-down', 30)
      .waitFor('approval', {
        parse: (payload) => {
          if (typeof payload !== 'string') throw new TypeError('not a name');
          return payload;
        },
      })
      .step('thank', { run: ({ outputs }) => outputs.approval.toUpperCase(), compensate: 'none' });
    const coordinator = coordinate([order]);
    const paused = nextEvent(tccSagaEvents.step, ({ point, definition }) => {
      return point === 'paused' && definition === order.name;
    });
    const { id } = await coordinator.begin(order, { input: null });
    await paused;
    await coordinator.signal(id, 'approval', 7);
    await coordinator.signal(id, 'approval', 'anna');
    expect(await coordinator.wait(id)).toMatchObject({ outputs: { approval: 'anna', thank: 'ANNA' } });
  });

  it('turns back when no signal comes in time', async () => {
    const order = saga(uniqueId('order')).waitFor('approval', { timeoutMs: 20 });
    const coordinator = coordinate([order]);
    const { id } = await coordinator.begin(order, { input: null });
    expect(await coordinator.wait(id)).toMatchObject({ status: 'compensated', reason: 'refused' });
  });

  it('runs branches at the same time, skips steps, and contains other sagas', async () => {
    const both = [deferred(), deferred()] as const;
    const delivery = saga<{ city: string }>('delivery').step('pack', {
      run: ({ input, branch }) => `${branch} for ${input.city}`,
      compensate: 'none',
    });
    const order = saga<{ city: string; gift: boolean }>(uniqueId('order'))
      .parallel((branch) => [
        branch.step('stock', {
          run: async () => {
            both[0].resolve();
            await both[1].promise;
            return 1;
          },
          compensate: 'none',
        }),
        branch.step('money', {
          run: async () => {
            both[1].resolve();
            await both[0].promise;
            return 'paid';
          },
          compensate: 'none',
        }),
      ])
      .step('wrap', { when: ({ input }) => input.gift, run: () => 'paper', compensate: 'none' })
      .nested('delivery', delivery, { input: ({ input }) => ({ city: input.city }) })
      .step('sum', {
        run: ({ outputs }) => `${outputs.stock.toFixed(0)} ${outputs.money} ${outputs.delivery.pack}`,
        compensate: 'none',
      });
    const coordinator = coordinate([order]);
    const { id } = await coordinator.begin(order, { input: { city: 'Oslo', gift: false } });
    const { outputs } = await coordinator.wait<typeof order>(id);
    expect(outputs).toEqual({
      stock: 1,
      money: 'paid',
      delivery: { pack: 'delivery.pack for Oslo' },
      sum: '1 paid delivery.pack for Oslo',
    });
  });

  it('keeps its steps apart with the barrier: a late run after its compensation does nothing', async () => {
    const held = deferred();
    const arrived = deferred();
    const done = deferred<unknown>();
    let undone: Promise<unknown> | undefined;
    const order = saga(uniqueId('order')).step('a', {
      run: async (call) => {
        // The request is held up in the network, and arrives after the saga has ended.
        void held.promise.then(async () => {
          const late = database.db.transaction((tx) => barrier(tx, call, () => 'too late'));
          done.resolve(await late.catch((error: unknown) => error));
        });
        arrived.resolve();
        await abortable(new Promise(() => {}), call.signal);
      },
      // The time limit holds for the compensation too, so its attempts all wait for one transaction.
      compensate: (call) => (undone ??= database.db.transaction((tx) => barrier(tx, call, () => 'undone'))),
      timeoutMs: 20,
      retry: { attempts: 1, compensationAttempts: 1e6, ...fast },
    });
    const coordinator = coordinate([order]);
    const { id } = await coordinator.begin(order, { input: null });
    await arrived.promise;
    expect((await coordinator.wait(id)).status).toBe('compensated');
    held.resolve();
    expect(await done.promise).toMatchObject({ code: 'BARRIER_SUSPENDED' });
  });
});
