// @tier slow
import { type Runtime, systemRuntime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import {
  type AnySaga,
  BranchRefused,
  type Coordinator,
  type CoordinatorOptions,
  createCoordinator,
  defineSaga,
  saga,
  type SagaContext,
} from '@quorate/tcc-saga';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { type OpenStore, stores } from './open-stores.js';
import { CountingDatabase, deferred, uniqueId } from './support.js';

const PATIENT = { timeout: 60_000, interval: 20 };
/** A clock that stands still. */
const standing: Runtime = {
  now: () => 0,
  monotonic: () => 0,
  random: () => systemRuntime.random(),
  randomBytes: (size) => systemRuntime.randomBytes(size),
  setTimer: () => ({ cancel: () => undefined }),
};
const range = (count: number) => Array.from({ length: count }, (_, n) => n);

describe.each(Object.entries(stores))('function sagas in %s', (name, connect) => {
  let store: OpenStore;
  const open: Coordinator[] = [];

  beforeAll(async () => {
    store = await connect();
  });
  afterEach(async () => {
    for (const coordinator of open.splice(0)) await coordinator.close({ drainMs: 0 });
  });
  afterAll(() => store.close());

  function create(definitions: AnySaga[], options: Partial<CoordinatorOptions> = {}): Coordinator {
    const coordinator = createCoordinator({
      db: store.db,
      definitions,
      pollMs: 20,
      onError: () => undefined,
      ...options,
    });
    open.push(coordinator);
    return coordinator;
  }

  it('keep to their limits over all coordinators, and keys take turns', async () => {
    const started: string[] = [];
    const limited = defineSaga(
      uniqueId('limited'),
      async (s: SagaContext<string>) => {
        await s.step('start', { run: () => started.push(s.id) });
        await s.waitFor('end');
      },
      { limit: { total: 3, perKey: 2, key: (tenant) => tenant } },
    );
    const [one, two] = [create([limited]), create([limited])];
    const drain = async () => {
      await Promise.all([one.drain(), two.drain()]);
      await one.drain();
      return started.splice(0).sort();
    };
    const end = async (id: string) => {
      await two.signal(id, 'end');
      return drain();
    };
    for (const id of ['a1', 'a2', 'a3', 'a4']) await one.begin(limited, { id, input: 'a' });
    const first = await drain();
    expect(first).toHaveLength(2);
    for (const id of ['b1', 'c1', 'd1']) await two.begin(limited, { id, input: id.charAt(0) });
    const third = await drain();
    expect(third).toEqual([expect.stringMatching(/^[bcd]1$/)]);
    const queued = (await one.list({ definition: limited.name })).filter((found) => found.queued);
    expect(queued).toHaveLength(4);
    // One that is cancelled in the queue never starts.
    const [dropped] = queued.filter(({ input }) => input === 'a');
    await one.cancel(dropped?.id ?? '');
    expect(await drain()).toEqual([]);
    expect(await one.wait(dropped?.id ?? '')).toMatchObject({ status: 'compensated', outputs: {} });
    const later: string[] = [];
    for (const id of [...first, ...third]) {
      const next = await end(id);
      expect(next).toHaveLength(1);
      later.push(...next);
    }
    expect(
      later
        .map((id) => id.charAt(0))
        .sort()
        .join(''),
    ).toBe('abcd'.replace(third.join().charAt(0), ''));
  });

  it('wake their parent, go on as a new run, and are read whole from their pages', async () => {
    const child = defineSaga(uniqueId('child'), async (s, left: number) => {
      const text = await s.waitFor<string>('text');
      return left > 0 ? s.continueAs(left - 1) : text;
    });
    const parent = defineSaga(uniqueId('parent'), async (s) => {
      for (const n of range(30)) await s.step('line', { run: () => `ü${n}\0` });
      return s.child('child', child, { input: 1 });
    });
    const [worker, client] = [create([parent, child]), create([])];
    const { id } = await worker.begin(parent, { input: null });
    await worker.drain();
    const childId = (await client.status(id))?.steps['child']?.child ?? '';
    for (const text of ['first', 'second']) await client.signal(childId, 'text', text);
    await worker.drain();
    const { result, outputs } = await client.wait<typeof parent>(id);
    expect([result, outputs['line'], outputs['line#30']]).toEqual(['second', 'ü0\0', 'ü29\0']);
    expect(await client.list({ definition: parent.name, text: 'ü1' })).toHaveLength(1);
    await expect
      .poll(() => client.prune({ olderThanMs: 0 }).then(() => client.status(id)), PATIENT)
      .toBeUndefined();
    if ('query' in store.db)
      expect((await store.db.query('select id from saga_instance_page')).rows).toEqual([]);
  });

  it('end by force while a step is in flight, with who and why, and their parent and child follow', async () => {
    const [inside, woken, calls] = [deferred(), deferred(), [] as string[]];
    const leaf = defineSaga(uniqueId('leaf'), (s) => s.waitFor('never'));
    const hopeless = defineSaga(
      uniqueId('hopeless'),
      async (s) => {
        const run = () => (inside.resolve(), woken.promise);
        const step = s.step('hang', { run, compensate: () => calls.push('compensate'), timeoutMs: 600_000 });
        await Promise.all([s.child('leaf', leaf, { input: 0 }), step]);
      },
      { onCompensated: () => calls.push('hook') },
    );
    const parent = defineSaga(uniqueId('parent'), (s) => s.child('c', hopeless, { input: 0 }).catch(String));
    const [worker, client] = [create([parent, hopeless, leaf]), create([])];
    await worker.start();
    const { id } = await worker.begin(parent, { input: null });
    await inside.promise;
    const childId = (await client.status(id))?.steps['c']?.child ?? '';
    const forced = { by: "o'Brien", why: 'settled by hand: ü "?" $1\n' };
    await client.forceEnd(childId, forced);
    woken.resolve();
    await client.forceEnd(childId, { by: 'somebody else', why: 'again' });
    expect((await client.wait<typeof parent>(id)).result).toContain('ended by force: settled by hand');
    const ended = await client.status(childId);
    expect(ended).toMatchObject({ status: 'compensated', forced });
    expect((await client.wait(ended?.steps['leaf']?.child ?? '')).reason).toBe('cancelled');
    await expect(client.forceEnd(id, forced)).rejects.toThrow('has ended as completed');
    expect(calls).toEqual([]);
  });

  // A store in memory has no transactions, and no earlier release shares it.
  if (name === 'memory') return;

  /** A table, and a step that adds a row to it in the coordinator's transaction. */
  async function ledger() {
    const db = store.db as SqlDatabase;
    const table = uniqueId('ledger').replace('-', '_');
    await db.query(`create table ${table} (n integer)`);
    const add = (s: SagaContext, n: number, then: (attempt: number) => unknown = () => n) =>
      s.transaction(`add ${n}`, {
        run: (tx, { attempt }) => tx.query(`insert into ${table} values (${n})`).then(() => then(attempt)),
        compensate: (tx) => tx.query(`insert into ${table} values (${-n})`),
        retry: { minMs: 1, maxMs: 2 },
      });
    return {
      db,
      add,
      rows: async () => (await db.query(`select n from ${table} order by n`)).rows.map(({ n }) => n),
    };
  }

  it('commit a local step and its compensation once, and roll back one that throws', async () => {
    const { add, rows } = await ledger();
    const order = defineSaga(uniqueId('order'), async (s) => {
      await add(s, 1, (attempt) => (attempt < 3 ? Promise.reject(new Error('again')) : 1));
      await add(s, 2, () => Promise.reject(new BranchRefused('no')));
    });
    const worker = create([order]);
    await worker.start();
    expect((await worker.wait((await worker.begin(order, { input: null })).id)).reason).toBe('refused');
    expect(await rows()).toEqual([-1, 1]);
  });

  it('do not repeat a local step whose commit got no answer', async () => {
    const { db, add, rows } = await ledger();
    let lose = false;
    const order = defineSaga(uniqueId('order'), async (s) => add(s, 1, (attempt) => (lose = attempt === 1)));
    const flaky: SqlDatabase = {
      dialect: db.dialect,
      query: (text, values) => db.query(text, values),
      session: (work, options) => db.session(work, options),
      async transaction(work, options) {
        let isIt = false;
        const result = await db.transaction(async (tx) => {
          const done = await work(tx);
          [isIt, lose] = [lose, false];
          return done;
        }, options);
        if (isIt as boolean) throw new Error('the connection was lost');
        return result;
      },
    };
    const errors: Error[] = [];
    const worker = create([order], { db: flaky, onError: (error) => errors.push(error) });
    const { id } = await worker.begin(order, { input: null });
    await worker.drain();
    expect(errors.join()).toContain('the connection was lost');
    await expire(db, id);
    await worker.drain();
    expect(await worker.status(id)).toMatchObject({ status: 'completed', result: true });
    expect(await rows()).toEqual([1]);
  });

  // In SQLite an open transaction keeps everybody else out.
  if (name !== 'sqlite')
    it('roll back the local step of a coordinator that was replaced meanwhile', async () => {
      const { db, add, rows } = await ledger();
      const [inside, woken] = [deferred(), deferred()];
      let calls = 0;
      const order = defineSaga(uniqueId('order'), async (s) =>
        add(s, 1, () => (++calls === 1 ? (inside.resolve(), woken.promise) : calls)),
      );
      // Its clock stands still, so it renews nothing.
      const stalled = create([order], { runtime: standing, leaseMs: 600_000 });
      const { id } = await stalled.begin(order, { input: null });
      const drained = stalled.drain();
      await inside.promise;
      await expire(db, id);
      await create([order]).drain();
      woken.resolve();
      await drained;
      expect([(await stalled.status(id))?.result, await rows()]).toEqual([2, [1]]);
    });

  it('hide paged sagas from the claims of an earlier release, and page declared ones unless told not to', async () => {
    const db = store.db as SqlDatabase;
    let line = saga(uniqueId('line'));
    for (const n of range(30)) line = line.step(`s${n}`, { run: () => n, compensate: 'none' });
    const declared = line.waitFor('go');
    const func = defineSaga(uniqueId('function'), (s) => s.waitFor('go'));
    const [plain, paged] = [create([declared, func], { pagedSteps: false }), create([declared])];
    await plain.begin(declared, { id: 'x plain', input: null });
    await plain.begin(func, { id: 'x function', input: null });
    await paged.begin(declared, { id: 'x paged', input: null });
    await plain.drain();
    // Earlier releases claim by name and version.
    const { rows } = await db.query("select id from saga_instance where id like 'x %' and version = 1");
    expect(rows.map(({ id }) => String(id))).toEqual(['x plain']);
    await plain.signal('x paged', 'go');
    await plain.drain();
    expect(await paged.wait('x paged')).toMatchObject({ version: 1, outputs: { s0: 0, s29: 29 } });
    const { id } = await plain.rerun('x paged', 's29');
    await plain.drain();
    expect((await plain.status(id))?.steps).toMatchObject({ s0: { inherited: true }, s29: { output: 29 } });
    await db.query("delete from saga_instance_page where id = 'x paged' and page = 0");
    await expect(plain.status('x paged')).rejects.toMatchObject({ code: 'STEPS_MISSING' });
  });

  // Golden data: these texts never change.
  if (name === 'sqlite')
    it('go on from the first paged format', async () => {
      const db = store.db as SqlDatabase;
      const state =
        '{"startedMs":5,"seed":"s","read":1,"claims":0,"pages":1,"recent":[["go",{"state":"done","begunMs":6,"kind":"signal","untilMs":221845392000000,"endedMs":7,"output":"yes","message":0,"seq":1}]]}';
      const page =
        '[["book",{"kind":"compensable","state":"done","begunMs":0,"endedMs":6,"output":"1970-01-01T00:00:00.001Z","types":["Date"],"seq":0}],["go",{"state":"running","begunMs":6,"kind":"signal","untilMs":221845392000000}]]';
      const mail = '{"atMs":7,"signal":{"name":"go","payload":"yes"}}\n';
      await db.query(
        `insert into saga_instance (id, definition, version, shape, status, input, state, limit_ms, next_run_ms, fence, attempts, mail, mail_count, created_ms)
         values ('golden', 'golden', -2, '()', 'running', '3', ?, 1000000, 0, 2, 0, ?, 1, 0)`,
        [state, mail],
      );
      await db.query("insert into saga_instance_page values ('golden', 0, ?)", [page]);
      const golden = defineSaga('golden', async (s, input) => [
        input,
        await s.step('book', { run: () => new Date(0), compensate: () => undefined }),
        await s.waitFor('go'),
        s.now(),
        s.uuid(),
        (await s.waitFor('go', { timeoutMs: 0 })) === s.timedOut,
      ]);
      const worker = create([golden]);
      await worker.drain();
      expect((await worker.status('golden'))?.result).toEqual([
        3,
        new Date(1),
        'yes',
        7,
        '6591487d-8226-4465-8432-9f336e35a7f3',
        true,
      ]);
    });

  if (name !== 'postgres') return;

  it('take four round trips for three steps', async () => {
    const counting = new CountingDatabase(store.db as SqlDatabase);
    const order = defineSaga(uniqueId('order'), async (s) => {
      for (const step of ['a', 'b', 'c'])
        await s.step(step, { run: () => step, compensate: () => undefined });
    });
    const worker = create([order], { db: counting, runtime: standing });
    await worker.start();
    const before = counting.statements.length;
    await worker.wait((await worker.begin(order, { input: null })).id);
    expect(counting.statements.slice(before)).toHaveLength(4);
  });

  /** The database, and the statements that go through it outside of transactions. */
  function tapped() {
    const db = store.db as SqlDatabase;
    const sent: [string, readonly unknown[] | undefined][] = [];
    const tap: SqlDatabase = {
      dialect: db.dialect,
      query: (text, values) => (sent.push([text, values]), db.query(text, values)),
      session: (work, options) => db.session(work, options),
      transaction: (work, options) => db.transaction(work, options),
    };
    return { db, tap, sent };
  }

  it.each(['function', 'declared'])(
    'send at most 12 times the bytes for 10 times the steps: %s',
    async (kind) => {
      const bytes: number[] = [];
      for (const count of [20, 200]) {
        const step = { run: () => 'x'.repeat(300), compensate: 'none' } as const;
        let line = saga(uniqueId('line'));
        for (const n of range(count)) line = line.step(`s${n}`, step);
        const body = async (s: SagaContext) => {
          for (const n of range(count)) await s.step(`s${n}`, step);
        };
        const definition = kind === 'function' ? defineSaga(line.name, body) : line;
        const { tap, sent } = tapped();
        const worker = create([definition], { db: tap, pagedSteps: true });
        await worker.begin(definition, { input: null });
        await worker.drain();
        bytes.push(JSON.stringify(sent.map(([, values]) => values)).length);
      }
      const [few = 0, many = 0] = bytes;
      expect(many).toBeGreaterThan(200 * 300);
      expect(many / few).toBeLessThan(12);
    },
  );

  it('list the stuck ones without reading those that have ended', async () => {
    const { db, tap, sent } = tapped();
    await db.query(`insert into saga_instance (id, definition, version, shape, status, input, state, deadline_ms, next_run_at, fence, attempts, ended_at)
      select 'old' || n, 'old', 1, 'a', 'completed', '{}', '{"steps":{}}', 1, now(), 1, 1, now() from generate_series(1, 10000) n`);
    await db.query('analyze saga_instance');
    await create([], { db: tap }).list({ statuses: ['stuck'] });
    const [[text, values] = ['']] = sent;
    const { rows } = await db.query(`explain (analyze, format json)\n${text}`, values);
    const removed = [...JSON.stringify(rows).matchAll(/"Rows Removed by Filter":(\d+)/g)].map(([, count]) =>
      Number(count),
    );
    expect(removed.length).toBeGreaterThan(0);
    expect(Math.max(...removed)).toBeLessThan(100);
  });
});

/** Ends the lease of a saga. */
function expire(db: SqlDatabase, id: string) {
  const change = db.dialect === 'postgres' ? 'next_run_at = now()' : 'next_run_ms = 0';
  return db.query(`update saga_instance set ${change} where id = '${id}'`);
}
