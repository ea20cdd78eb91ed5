// The whole coordinator in virtual time, on a store that takes a millisecond for each access.
import { abortable, setTracer, sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import {
  type AnyDefinition,
  BranchRefused,
  checkDefinitions,
  createCoordinator,
  defineTcc,
  describeInstance,
  memoryStore,
  saga,
} from '@quorate/tcc-saga';
import { describe, expect, it, onTestFinished } from 'vitest';

const done = { run: () => 1, compensate: 'none' } as const;
const slowly = { minMs: 10_000, maxMs: 10_000, jitter: 'none' } as const;
const fail = (): never => {
  throw new Error('down');
};
const refuse = (): never => {
  throw new BranchRefused('no');
};

/** Begins `definition` with the id `it`. */
async function begun(definition: AnyDefinition, options: { readonly delayMs?: number } = {}) {
  const runtime = createVirtualRuntime();
  const store = memoryStore({ runtime });
  const counts = { writes: 0 };
  const db = store.behind(async (what, access) => {
    if (what !== 'begin') await sleep(runtime, 1);
    if (what === 'store') counts.writes++;
    return access();
  });
  const coordinator = createCoordinator({ db, runtime, definitions: [definition], onError: () => undefined });
  coordinator.start();
  await coordinator.begin(definition, { id: 'it', input: null, ...options });
  const after = async (ms: number, id = 'it') => {
    await runtime.advance(ms);
    return (await coordinator.status(id)) ?? expect.fail(`${id} is gone`);
  };
  await after(100);
  return { coordinator, runtime, store, counts, after };
}

describe('a saga', () => {
  it('is described with its end last, although the clocks differ', async () => {
    const ended = await (await begun(saga('order').step('pay', done))).after(100);
    expect(describeInstance({ ...ended, endedAt: ended.createdAt })).toMatch(/pay done.*\n.* completed$/);
  });

  it('rests while it waits after its pivot, although its deadline has passed', async () => {
    const order = saga('order', { deadlineMs: 500 }).step('pay', { run: () => 1, pivot: true });
    const { after, counts, coordinator } = await begun(order.waitFor('delivery'));
    await after(5_000);
    expect(counts.writes).toBeLessThan(6);
    await coordinator.signal('it', 'delivery');
    expect((await after(100)).status).toBe('completed');
  });

  it('does not ask for the input of a nested saga that is not needed', async () => {
    const order = saga('order')
      .nested('gift', saga('gift').step('wrap', done), { when: () => false, input: fail })
      .waitFor('approval');
    const instance = await (await begun(order)).after(100);
    expect(instance.steps['gift.wrap']?.state).toBe('skipped');
    expect(checkDefinitions([order], [instance])).toEqual([]);
  });

  it('does not compensate a step that was not needed, although a process died at it', async () => {
    const undone: string[] = [];
    const order = saga('order')
      .step('wrap', { when: () => false, run: fail, compensate: ({ gid }) => undone.push(gid) })
      .step('ship', { run: refuse, compensate: 'none' });
    const { store, runtime, after } = await begun(order);
    await createCoordinator({ db: store, runtime, definitions: [order] }).begin(order, {
      id: 'orphan',
      input: null,
    });
    expect(await store.claim('dead', [order], 1, 100, true)).toHaveLength(1);
    expect((await after(3_000, 'orphan')).status).toBe('compensated');
    expect(undone).toEqual([]);
  });

  it('undoes nested sagas in reverse, and cannot contain itself', async () => {
    const undone: string[] = [];
    const inner = saga('order').step('a', { run: () => 1, compensate: ({ branch }) => undone.push(branch) });
    const twice = inner.nested('again', inner, { input: () => null });
    await begun(twice.step('b', { run: refuse, compensate: 'none' }));
    expect(undone).toEqual(['again.a', 'a']);
  });

  it('ends on the version that it began with, and waits for a process that has it', async () => {
    const version = (number: number) =>
      saga('order', { version: number }).step('a', { run: () => number, compensate: 'none' });
    const { store, runtime, after, coordinator } = await begun(version(2));
    const old = version(1);
    await createCoordinator({ db: store, runtime, definitions: [old] }).begin(old, {
      id: 'old',
      input: null,
    });
    expect((await after(5_000, 'old')).status).toBe('running');
    coordinator.register(old);
    expect(await after(2_000, 'old')).toMatchObject({ status: 'completed', steps: { a: { output: 1 } } });
  });

  it.each([-3_600_000, 3_600_000])(
    'ends although the clock of the store jumps by %d ms during a step',
    async (byMs) => {
      const clock = { wait: () => Promise.resolve() };
      const { runtime, after, coordinator } = await begun(
        saga('order')
          .waitFor('go')
          .step('a', { run: () => clock.wait(), compensate: 'none' })
          .step('b', done),
      );
      clock.wait = () => sleep(runtime, 8_000);
      await coordinator.signal('it', 'go');
      await after(100);
      runtime.jumpWallClock(byMs);
      expect((await after(30_000)).status).toBe('completed');
    },
  );

  it('hears a signal that comes just after its wait has looked for one', async () => {
    const runtime = createVirtualRuntime();
    const order = saga('order').step('a', done).waitFor('go');
    const coordinator = createCoordinator({ db: memoryStore({ runtime }), runtime, definitions: [order] });
    // A tracer may hand a result on some time later.
    const slowSpan = async (step: unknown, result: unknown): Promise<unknown> => {
      if (step === 'go') await sleep(runtime, 10);
      return result;
    };
    onTestFinished(
      setTracer({
        headers: () => ({}),
        span: ({ attributes }, work) => slowSpan(attributes?.['quorate.saga.step'], work()) as never,
      }),
    );
    coordinator.start();
    const { id } = await coordinator.begin(order, { input: null });
    await runtime.advance(5);
    await coordinator.signal(id, 'go');
    await runtime.advance(5_000);
    expect((await coordinator.status(id))?.status).toBe('completed');
  });

  it('starts after its delay', async () => {
    const { after } = await begun(saga('order').step('a', done), { delayMs: 5_000 });
    expect((await after(4_000)).status).toBe('running');
    expect((await after(2_100)).status).toBe('completed');
  });
});

describe('a TCC whose try keeps failing', () => {
  const order = defineTcc({
    name: 'order',
    deadlineMs: 60_000,
    retry: slowly,
    branches: { a: { try: fail, confirm: fail, cancel: () => undefined } },
  });

  it('is tried once more on request, and then keeps its pauses', async () => {
    const { after, coordinator } = await begun(order);
    await coordinator.retry('it');
    expect((await after(5_000)).attempts).toBe(2);
  });

  it('is cancelled on request', async () => {
    const { after, coordinator } = await begun(order);
    await coordinator.cancel('it');
    expect((await after(100)).status).toBe('cancelled');
  });
});

describe('a rerun', () => {
  async function shop(refusing: string) {
    const world = { calls: [] as string[], refusing };
    const step = {
      run: ({ branch, gid }: { branch: string; gid: string }) => {
        if (world.refusing === branch) refuse();
        world.calls.push(branch);
        return gid;
      },
      compensate: ({ branch }: { branch: string }) => world.calls.push(`undo ${branch}`),
    };
    const order = saga('order')
      .step('a', step)
      .parallel((branch) => [branch.step('b', step), branch.step('c', step)])
      .step('d', step);
    const running = await begun(order);
    world.calls = [];
    return { world, ...running };
  }

  it('repeats a step and those that come after it, once, and says who asked', async () => {
    const { world, coordinator, after } = await shop('');
    const { id } = await coordinator.rerun('it', 'b', { by: 'anna' });
    expect(await coordinator.rerun('it', 'b')).toEqual({ id, created: false });
    const again = await after(100, id);
    expect(world.calls).toEqual(['b', 'd']);
    expect(again).toMatchObject({ status: 'completed', steps: { b: { output: id }, c: { output: 'it' } } });
    expect(describeInstance(again)).toContain('rerun of it from b by anna');
  });

  it('repeats earlier steps that were undone', async () => {
    const { world, coordinator, after } = await shop('d');
    world.refusing = '';
    await after(100, (await coordinator.rerun('it', 'd')).id);
    expect(world.calls).toEqual(['a', 'b', 'c', 'd']);
  });

  it('undoes only its own steps', async () => {
    const { world, coordinator, after } = await shop('');
    world.refusing = 'd';
    await after(100, (await coordinator.rerun('it', 'c')).id);
    expect(world.calls).toEqual(['c', 'undo c']);
  });

  it('needs a saga that has ended, and one of its steps', async () => {
    const { coordinator, after } = await begun(saga('order').waitFor('go'));
    await expect(coordinator.rerun('it', 'go')).rejects.toMatchObject({ code: 'SAGA_NOT_ENDED' });
    await expect(coordinator.rerun('other', 'go')).rejects.toMatchObject({ code: 'SAGA_NOT_FOUND' });
    await coordinator.signal('it', 'go');
    await after(100);
    await expect(coordinator.rerun('it', 'og')).rejects.toThrow(/step.*go/);
  });
});

it.each([1, 3, 8])('keeps to a concurrency of %i when sagas begin during a claim', async (concurrency) => {
  const runtime = createVirtualRuntime();
  const db = memoryStore({ runtime }).behind(async (what, access) => {
    if (what === 'claim') await sleep(runtime, 10);
    return access();
  });
  let inWork = 0;
  let most = 0;
  const order = saga('order').step('a', {
    async run() {
      most = Math.max(most, ++inWork);
      await sleep(runtime, 100);
      inWork--;
    },
    compensate: 'none',
  });
  const coordinator = createCoordinator({ db, runtime, definitions: [order], concurrency, pollMs: 60_000 });
  coordinator.start();
  await Promise.all(Array.from({ length: 20 }, () => coordinator.begin(order, { input: null })));
  await runtime.advance(5_000);
  expect(most).toBe(concurrency);
  expect(await coordinator.list({ unfinished: true })).toEqual([]);
});

it('reports no failure for an attempt that it interrupted itself', async () => {
  const runtime = createVirtualRuntime();
  const order = saga('order', { deadlineMs: 100 }).step('a', {
    run: ({ signal }) => abortable(new Promise(() => undefined), signal),
    compensate: 'none',
  });
  const errors: Error[] = [];
  const coordinator = createCoordinator({
    db: memoryStore({ runtime }),
    runtime,
    definitions: [order],
    onError: (error) => errors.push(error),
  });
  coordinator.start();
  const { id } = await coordinator.begin(order, { input: null });
  await runtime.advance(1_000);
  expect((await coordinator.status(id))?.status).toBe('compensated');
  expect(errors).toEqual([]);
});
