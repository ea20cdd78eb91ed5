// Sagas whose steps are stored in pages: function sagas, and declared ones with `pagedSteps`.
import assert from 'node:assert/strict';
import { systemRuntime } from '@quorate/runtime';
import type { Dialect } from '@quorate/sql';
import type { Coordinator } from '@quorate/tcc-saga';
import type { Site } from '../site.js';
import { DIALECTS, HOUR_MS, ORDER, type Store, until } from '../store.js';

type Release = 'earlier' | 'later';

/** Enough steps to fill a page and begin the next. */
const MANY = Array.from({ length: 30 }, (_, at) => `step-${at}`);
/** Values that need notes of their types. */
const TYPED = { ...ORDER, at: new Date(86_400_000), wide: 2n ** 70n, tags: new Set(['a']) };
const TIMING = { pollMs: 20, leaseMs: 120_000 };

/** Steps that note their calls, and return the release that ran them. */
function participants(release: Release) {
  const calls: string[] = [];
  const call = (name: string, hangs = false) => {
    return ({ gid }: { readonly gid: string }): string | Promise<string> => {
      calls.push(`${gid}: ${name}`);
      return hangs && release === 'earlier' ? new Promise<never>(() => undefined) : `${name} ${release}`;
    };
  };
  const undo = (name: string, hangs = false) => {
    return async (context: { readonly gid: string }): Promise<void> => {
      await call(`undo ${name}`, hangs)(context);
    };
  };
  return { calls, call, undo };
}

async function openFunctions(site: Site, dialect: Dialect, release: Release) {
  const { BranchRefused, createCoordinator, defineSaga, tccSagaSchema } = await import('@quorate/tcc-saga');
  const db = await site.database(dialect, tccSagaSchema);
  const { calls, call, undo } = participants(release);
  const child = defineSaga('child', async (s) => [
    await s.step('pack', { run: call('pack') }),
    await s.waitFor('go'),
  ]);
  const sagas = {
    step: defineSaga('step', async (s, input: unknown) => {
      const drawn = [s.uuid(), s.random()];
      const typed = await s.step('typed', { run: () => ({ typed: TYPED, drawn }) });
      const outputs = [];
      for (const name of MANY) outputs.push(await s.step(name, { run: call(name) }));
      const paid = await s.step('pay', { run: call('pay', true) });
      return { input, ...typed, drawnAgain: drawn, outputs, paid, mail: await s.waitFor('mail') };
    }),
    sleep: defineSaga('sleep', async (s) => {
      await s.sleep('nap', HOUR_MS);
      return s.step('wake', { run: call('wake') });
    }),
    signal: defineSaga('signal', async (s) => [
      await s.waitFor('vote'),
      await s.waitFor('vote', { timeoutMs: HOUR_MS }),
    ]),
    race: defineSaga('race', async (s) => [
      await s.race({ bid: s.waitFor('bid'), quick: s.step('quick', { run: call('quick') }) }),
      await s.race({ offer: s.waitFor('offer'), late: s.sleep('late', HOUR_MS) }),
    ]),
    parent: defineSaga('parent', (s) => s.child('parcel', child, { input: null })),
    rounds: defineSaga('rounds', async (s, sum: number) => {
      const more = Number(await s.waitFor('add'));
      return more === 0 ? sum : s.continueAs(sum + more);
    }),
    limited: defineSaga(
      'limited',
      async (s, tenant: string) => [
        tenant,
        await s.step('enter', { run: call('enter') }),
        await s.waitFor('go'),
      ],
      { limit: { total: 10, perKey: 1, key: (tenant: string) => tenant } },
    ),
    undone: defineSaga('undone', async (s) => {
      await s.step('book', { run: call('book'), compensate: undo('book') });
      await s.step('hold', { run: call('hold'), compensate: undo('hold', true) });
      throw new BranchRefused('no funds');
    }),
  };
  const coordinator = createCoordinator({ db, definitions: [child, ...Object.values(sagas)], ...TIMING });
  await coordinator.start();
  return { coordinator, sagas, calls };
}

/** Waits until a saga has stored that it is at a step, and no process holds it. */
export const rests = (coordinator: Coordinator, id: string, step: string): Promise<void> =>
  until(`${id} at ${step}`, async () => {
    const instance = await coordinator.status(id);
    return instance?.steps[step] !== undefined && instance.owner === undefined;
  });

/** A function saga in each kind of wait, and one that compensates. */
const functions = (dialect: Dialect): Store<{ childId: string }> => ({
  name: `functions-${dialect}`,
  since: 3,
  serverTimes: true,
  goldenOnly: dialect !== 'sqlite',
  async write(site) {
    const { coordinator, sagas, calls } = await openFunctions(site, dialect, 'earlier');
    await coordinator.begin(sagas.step, { id: 'step', input: TYPED });
    for (const id of ['sleep', 'signal', 'race', 'parent', 'undone'] as const)
      await coordinator.begin(sagas[id], { id, input: null });
    await coordinator.begin(sagas.rounds, { id: 'rounds', input: 1 });
    await coordinator.begin(sagas.limited, { id: 'admitted', input: 'ann' });
    await coordinator.signal('signal', 'vote', TYPED);
    await coordinator.signal('rounds', 'add', 2);
    await rests(coordinator, 'admitted', 'go');
    await coordinator.begin(sagas.limited, { id: 'queued', input: 'ann' });

    const packed = (): string | undefined => calls.find((call) => call.endsWith(': pack'));
    await until('the calls', () =>
      ['step: pay', 'undone: undo hold', packed()].every((call = '') => calls.includes(call)),
    );
    await coordinator.signal('step', 'mail', 'early');
    const childId = packed()?.replace(/: pack$/, '') ?? '';
    const nextRound = async () => (await coordinator.status('rounds'))?.continuedAs;
    await until('the next round', async () => (await nextRound()) !== undefined);
    const waits = { sleep: 'nap', signal: 'vote#2', race: 'offer', parent: 'parcel', [childId]: 'go' };
    for (const [id, step] of Object.entries(waits)) await rests(coordinator, id, step);
    await rests(coordinator, (await nextRound()) ?? '', 'add');
    await until('the queue', async () => (await coordinator.status('queued'))?.queued === true);
    await coordinator.close({ drainMs: 0 });
    return { childId };
  },
  async read(site, { childId }) {
    const { coordinator, calls } = await openFunctions(site, dialect, 'later');
    site.atEnd(() => coordinator.close());
    const resultOf = async (id: string): Promise<unknown> => {
      await until(`the end of ${id}`, async () => {
        const { status, error } = (await coordinator.status(id)) ?? {};
        assert.notEqual(status, 'stuck', error);
        return status === 'completed' || status === 'compensated';
      });
      return ((await coordinator.wait(id)) as { result?: unknown }).result;
    };

    const { drawn, drawnAgain, ...step } = (await resultOf('step')) as Record<string, unknown>;
    const outputs = MANY.map((name) => `${name} earlier`);
    assert.deepEqual(step, { input: TYPED, typed: TYPED, outputs, paid: 'pay later', mail: 'early' });
    assert.deepEqual(drawnAgain, drawn);
    await resultOf('undone');
    assert.equal((await coordinator.status('undone'))?.status, 'compensated');

    const leftMs = Number((await coordinator.status('sleep'))?.nextRunAt) - systemRuntime.now();
    assert.ok(leftMs > HOUR_MS / 2 && leftMs <= HOUR_MS, `the sleep has ${leftMs} ms left`);
    await coordinator.skip('sleep', 'nap');
    assert.equal(await resultOf('sleep'), 'wake later');

    await coordinator.signal('signal', 'vote', 'second');
    assert.deepEqual(await resultOf('signal'), [TYPED, 'second']);
    await coordinator.signal('race', 'bid', 'too late');
    await coordinator.signal('race', 'offer', 7);
    assert.deepEqual(await resultOf('race'), [
      { winner: 'quick', value: 'quick earlier' },
      { winner: 'offer', value: 7 },
    ]);
    await coordinator.signal(childId, 'go', 'sent');
    assert.deepEqual(await resultOf('parent'), ['pack earlier', 'sent']);
    for (const more of [4, 0]) await coordinator.signal('rounds', 'add', more);
    assert.equal(await resultOf('rounds'), 7);

    assert.equal((await coordinator.status('queued'))?.queued, true);
    for (const id of ['queued', 'admitted']) await coordinator.signal(id, 'go', id);
    assert.deepEqual(await resultOf('admitted'), ['ann', 'enter earlier', 'admitted']);
    assert.deepEqual(await resultOf('queued'), ['ann', 'enter later', 'queued']);
    assert.deepEqual(calls.toSorted(), [
      'queued: enter',
      'sleep: wake',
      'step: pay',
      'undone: undo book',
      'undone: undo hold',
    ]);
  },
});

async function openPaged(site: Site, dialect: Dialect, release: Release) {
  const { createCoordinator, saga, tccSagaSchema } = await import('@quorate/tcc-saga');
  const db = await site.database(dialect, tccSagaSchema);
  const { calls, call, undo } = participants(release);
  let line = saga('line');
  for (const name of MANY) line = line.step(name, { run: call(name), compensate: undo(name) });
  const definition = line.waitFor('approval').step('pay', { run: call('pay', true), compensate: 'none' });
  const coordinator = createCoordinator({ db, definitions: [definition], pagedSteps: true, ...TIMING });
  await coordinator.start();
  return { coordinator, definition, calls };
}

/** Declared sagas with a full page: one in a step, and one that waits and is then cancelled. */
const paged = (dialect: Dialect): Store => ({
  name: `paged-steps-${dialect}`,
  since: 3,
  serverTimes: true,
  goldenOnly: true,
  async write(site) {
    const { coordinator, definition, calls } = await openPaged(site, dialect, 'earlier');
    for (const id of ['paying', 'waiting']) await coordinator.begin(definition, { id, input: TYPED });
    await coordinator.signal('paying', 'approval', TYPED);
    await until('the step', () => calls.includes('paying: pay'));
    await rests(coordinator, 'waiting', 'approval');
    await coordinator.close({ drainMs: 0 });
  },
  async read(site) {
    const { coordinator, calls } = await openPaged(site, dialect, 'later');
    site.atEnd(() => coordinator.close());
    const { status, input, outputs } = await coordinator.wait('paying');
    const earlier = Object.fromEntries(MANY.map((name) => [name, `${name} earlier`]));
    assert.deepEqual(
      [status, input, outputs],
      ['completed', TYPED, { ...earlier, approval: TYPED, pay: 'pay later' }],
    );
    await coordinator.cancel('waiting');
    assert.equal((await coordinator.wait('waiting')).status, 'compensated');
    assert.deepEqual(calls, ['paying: pay', ...MANY.map((name) => `waiting: undo ${name}`).reverse()]);
  },
});

export const functionStores: Store[] = DIALECTS.flatMap((dialect) => [functions(dialect), paged(dialect)]);
