// The tests of `resendCalls` that each store of sagas must pass. The participant is on SQLite, whose backup is a buffer.
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { randomId, sleep, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import {
  barrierSchema,
  BranchRefused,
  createCoordinator,
  defineParticipant,
  defineSaga,
  defineTask,
  defineTcc,
  idempotencyKey,
  resendCalls,
  saga,
  serveParticipant,
} from '@quorate/tcc-saga';
import Database from 'better-sqlite3';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

const newId = (): string => randomId(systemRuntime);
const contract = defineParticipant('stock', { input: z.string(), output: z.string() });
const decline = {
  compensate: 'none' as const,
  run: (): never => {
    throw new BranchRefused('declined');
  },
};

async function newStock() {
  let client = new Database(':memory:');
  onTestFinished(() => void client.close());
  client.exec('create table effect (what text, key text)');
  await migrate(sqliteDatabase(client), barrierSchema);
  const state = { answer: (item: string): string => item };
  const work = async (tx, call) => {
    const result = state.answer(call.input);
    await tx.query('insert into effect values (?, ?)', [`${call.op} ${call.input}`, idempotencyKey(call)]);
    return result;
  };
  const operations = { run: work, compensate: work, try: work, confirm: work, cancel: work };
  const serve = () =>
    serveParticipant(sqliteDatabase(client), contract, { secret: false, onError() {}, ...operations });
  let served = serve();
  const rows = () => client.prepare('select * from effect').all() as { what: string; key: string }[];
  return Object.assign(state, {
    client: contract.via((call) => served.perform(call)),
    rows,
    effects: () => rows().map(({ what }) => what),
    /** Returns the function that restores it. */
    backup() {
      const bytes = client.serialize();
      return () => {
        client.close();
        client = new Database(bytes);
        served = serve();
      };
    },
  });
}

export function testResending(database: () => unknown): void {
  async function coordinate(definitions: unknown[], options: object = {}) {
    const coordinator = createCoordinator({
      db: database() as never,
      ...{ service: 'shop', leaseMs: 900_000, timeoutMs: 120_000, pollMs: 20, definitions, ...options },
      onError: () => undefined,
    });
    onTestFinished(() => coordinator.close({ drainMs: 0 }));
    await coordinator.start();
    return {
      coordinator,
      run: async (definition, input: unknown = null): Promise<string> => {
        const { id } = await coordinator.begin(definition, { id: newId(), input });
        await coordinator.wait(id);
        // The order of calls is known to the millisecond.
        await sleep(systemRuntime, 5);
        return id;
      },
      resend: async (more: object = {}) => {
        const steps = Object.fromEntries(definitions.map(({ name }) => [name, [/^(reserve|run)$/]]));
        const calls = [];
        for await (const call of resendCalls(coordinator, {
          steps,
          since: new Date(0),
          barrierMs: Infinity,
          ...more,
        }))
          calls.push(call);
        return calls;
      },
    };
  }
  const brief = (calls: { op: string; outcome: string }[]) =>
    calls.map(({ op, outcome }) => `${op} ${outcome}`);

  it('gives back the effects of every kind of definition, with their idempotency keys', async () => {
    const stock = await newStock();
    const { client } = stock;
    let mails = 0;
    const mail = { run: () => mails++ };
    const child = defineSaga(newId(), (s) => s.step('reserve', client.step('child')));
    const parent = defineSaga(newId(), async (s) => {
      await s.child('reserve', child, { input: null });
      let item = 'first';
      const late = client.step(() => item);
      await s.step('reserve', late);
      item = s.uuid();
      await s.step('reserve', late);
      await s.step('mail', mail);
    });
    const undone = defineSaga(newId(), async (s) => {
      await s.step('reserve', client.each(['a', 'b']));
      await s.step('pay', decline);
    });
    const declared = saga(newId())
      .step('pick', { run: () => 'picked', compensate: 'none' })
      .step(
        'reserve',
        client.step(({ outputs }) => String(Object.values(outputs)[0])),
      )
      .step('run', { ...client.step('unneeded'), when: () => false })
      .step('pay', decline);
    const tcc = (more: object) =>
      defineTcc({
        name: newId(),
        deadlineMs: 600_000,
        branches: { reserve: client.branch('seat'), ...more },
      });
    const [confirmed, cancelled] = [tcc({}), tcc({ pay: { try: decline.run, confirm() {}, cancel() {} } })];
    const task = defineTask(newId(), (_, call) => client.step('task').run(call));
    const begun = [parent, undone, declared, confirmed, cancelled, task];
    const { run, resend } = await coordinate([child, ...begun]);
    const restore = stock.backup();
    for (const definition of begun) await run(definition);
    const before = stock.rows();
    expect(before).toHaveLength(14);

    restore();
    expect(brief(await resend({ dryRun: true })).filter((one) => one.endsWith('listed'))).toHaveLength(12);
    expect(stock.rows()).toEqual([]);
    expect(new Set((await resend()).map(({ outcome }) => outcome))).toEqual(new Set(['done']));
    const byKey = (a: { key: string }, b: { key: string }) => a.key.localeCompare(b.key);
    expect(stock.rows().sort(byKey)).toEqual(before.toSorted(byKey));

    expect(new Set((await resend()).map(({ outcome }) => outcome))).toEqual(new Set(['done', 'undone']));
    expect([stock.rows().length, mails]).toEqual([14, 1]);
  });

  it('finishes a list of which the backup has a part, and leaves out what is not recorded as done', async () => {
    const stock = await newStock();
    const tenant = new AsyncLocalStorage<string>();
    let restore = (): void => undefined;
    const order = defineSaga(newId(), async (s) => {
      const lines = stock.client.each(() => ['a', `b of ${tenant.getStore()}`]);
      const progress = () => {
        if (stock.effects().length === 1) restore = stock.backup();
      };
      await s.step('reserve', { run: (call) => lines.run({ ...call, progress }) });
      await s.step('reserve', { ...stock.client.step('broken'), retry: { minMs: 600_000, maxMs: 600_000 } });
    });
    const { coordinator, resend } = await coordinate([order], {
      headers: () => ({ tenant: 'ann' }),
      restoreContext: (headers, work) => tenant.run(headers.tenant, work),
    });
    stock.answer = (item) => (item === 'broken' ? JSON.parse('') : item);
    const { id } = await coordinator.begin(order, { input: null });
    await expect.poll(async () => (await coordinator.status(id))?.steps['reserve#2']?.error).toBeDefined();

    restore();
    expect(stock.effects()).toEqual(['run a']);
    expect(brief(await resend())).toEqual(['run done']);
    expect(stock.effects()).toEqual(['run a', 'run b of ann']);
  });

  it('reports refusals, other results and failures, and sends nothing that depends on them', async () => {
    const stock = await newStock();
    const branches = { reserve: stock.client.branch(({ input }) => input as string) };
    const tcc = defineTcc({ name: newId(), deadlineMs: 600_000, branches });
    const order = defineSaga(newId(), async (s) => {
      await s.step('reserve', stock.client.step('broken'));
      await s.step('pay', decline);
    });
    const { run, resend } = await coordinate([tcc, order]);
    const restore = stock.backup();
    const ids = [await run(tcc, 'gone'), await run(order), await run(tcc, 'moved')];

    restore();
    stock.answer = (item) =>
      item === 'gone' ? decline.run() : item === 'broken' ? JSON.parse('') : 'elsewhere';
    const calls = await resend();
    expect(ids.map((one) => brief(calls.filter(({ id }) => id === one)))).toEqual([
      ['try refused', 'confirm withheld'],
      ['run failed', 'compensate withheld'],
      ['try different', 'confirm done'],
    ]);
    expect(calls.find(({ outcome }) => outcome === 'different')?.results).toEqual({
      recorded: 'moved',
      now: 'elsewhere',
    });
    expect(stock.effects()).toEqual(['try moved', 'confirm moved']);
  });

  it('withholds the calls after another result if it is asked to, and still sends the undos', async () => {
    const stock = await newStock();
    const branches = { reserve: stock.client.branch(({ input }) => input as string) };
    const tcc = defineTcc({ name: newId(), deadlineMs: 600_000, branches });
    const order = defineSaga(newId(), async (s, item: string) => {
      const number = await s.step('reserve', stock.client.step(item));
      await s.step('reserve', stock.client.step(`ship ${number}`));
      if (item === 'declined') await s.step('pay', decline);
    });
    const { run, resend } = await coordinate([tcc, order]);
    const restore = stock.backup();
    const ids = [await run(tcc, 'moved'), await run(order, 'declined'), await run(order, 'same')];

    restore();
    stock.answer = (item) => (item.endsWith('same') ? item : 'elsewhere');
    const calls = await resend({ withholdAfterDifferent: true });
    expect(ids.map((one) => brief(calls.filter(({ id }) => id === one)))).toEqual([
      ['try different', 'confirm withheld'],
      ['run different', 'run withheld', 'compensate done', 'compensate done'],
      ['run done', 'run done'],
    ]);
    // A repetition still withholds the confirm.
    await resend({ withholdAfterDifferent: true });
    expect(stock.effects()).toEqual([
      'try moved',
      'run declined',
      'compensate declined',
      'run same',
      'run ship same',
    ]);
    await expect(resend({ withholdAfterDifferent: 'yes' })).rejects.toMatchObject({
      option: 'withholdAfterDifferent',
    });
  });

  it('withholds a call that the barrier may have pruned, or whose input or version is gone', async () => {
    const stock = await newStock();
    const name = newId();
    const define = (version: number) =>
      defineSaga(name, (s, item: string) => s.step('reserve', stock.client.step(item)), { version });
    const { coordinator, run, resend } = await coordinate([define(1)]);
    const restore = stock.backup();
    const id = await run(define(1), 'lamp');
    restore();

    const withheld = (text: string) => [{ outcome: 'withheld', reason: expect.stringContaining(text) }];
    expect(await resend({ barrierMs: 1 })).toMatchObject(withheld('may have pruned'));
    expect(await resend({ since: new Date(systemRuntime.now() + 60_000) })).toEqual([]);
    expect(await (await coordinate([define(2)])).resend()).toMatchObject(withheld('version 1'));
    await coordinator.erase({ key: id });
    expect(await resend()).toMatchObject(withheld('erased'));
    expect(stock.effects()).toEqual([]);

    for (const wrong of [{ steps: { typo: ['a'] } }, { steps: {} }, { since: 5 }, { barrierMs: undefined }])
      await expect(resend(wrong)).rejects.toMatchObject({ code: 'INVALID_OPTION' });
  });

  it('withholds a compensation whose step the barrier may have pruned, because it would undo nothing', async () => {
    const stock = await newStock();
    const order = defineSaga(newId(), async (s) => {
      await s.step('reserve', stock.client.step('lamp'));
      await s.step('pay', decline);
    });
    const { run, resend } = await coordinate([order]);
    await run(order);
    expect(brief(await resend({ barrierMs: 1 }))).toEqual(['run withheld', 'compensate withheld']);
  });

  it('warns of a name that no step has', async () => {
    const order = defineSaga(newId(), async (s) => {
      for (const n of [1, 2]) await s.step('reserve', { run: () => n });
    });
    const { run, resend } = await coordinate([order]);
    await run(order);
    const warned = once(process, 'warning');
    expect(await resend({ steps: { [order.name]: ['reserve', 'resreve'] }, dryRun: true })).toHaveLength(2);
    expect(await warned).toMatchObject([
      { code: 'OPTION_IGNORED', message: expect.stringMatching(/resreve in steps.*the sagas have reserve/) },
    ]);
  });

  it('finds more ended tasks than a page holds', async () => {
    const task = defineTask(newId(), () => undefined);
    const { coordinator, resend } = await coordinate([task]);
    await Promise.all(Array.from({ length: 510 }, () => coordinator.begin(task, { input: null })));
    await expect.poll(() => coordinator.list({ definition: task.name, unfinished: true })).toEqual([]);
    await sleep(systemRuntime, 5);
    expect(new Set((await resend({ dryRun: true })).map(({ id }) => id)).size).toBe(510);
  });
}
