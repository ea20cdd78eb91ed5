// @tier slow
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freshDatabase, type FreshDatabase } from '@quorate/testing';
import { type ClientSession, MongoClient, ObjectId } from 'mongodb';
import { defineSaga, NonRetryableError, quorate, sharedQuorate } from 'quorate';
import { main } from 'quorate/cli';
import { type MongoDatabase, mongoDatabase } from 'quorate/mongodb';
import type { SagaContext } from 'quorate/tcc-saga';
import { afterAll, beforeAll, expect, expectTypeOf, it, onTestFinished } from 'vitest';

interface Events {
  placed: { order: ObjectId; at: Date };
  shipped: string;
}

let fresh: FreshDatabase;
let client: MongoClient;
const open = (): MongoDatabase => mongoDatabase(client.db(), { timeoutMs: 50_000 });

beforeAll(async () => {
  fresh = await freshDatabase('mongodb');
  client = await new MongoClient(fresh.url).connect();
});
afterAll(async () => {
  await client.close();
  await fresh.drop();
});

async function command(...args: string[]): Promise<{ code: number; text: string }> {
  const lines: string[] = [];
  const output = { out: (line: string) => lines.push(line), error: (line: string) => lines.push(line) };
  const code = await main([...args, '--database', fresh.url], { program: '', version: '', output });
  return { code, text: lines.join('\n') };
}

it('names the cure for a bare client and for a schema', async () => {
  await expect(quorate({ db: client.db() as never })).rejects.toThrow('mongoDatabase(client.db(name))');
  await expect(quorate({ db: open(), schema: 'shop' } as never)).rejects.toMatchObject({ option: 'schema' });
});

it('joins events, sagas, locks, jobs, the inspector and the commands on one database', async () => {
  await expect(quorate({ db: open(), migrate: false })).rejects.toMatchObject({ code: 'SCHEMA_OUTDATED' });
  expect((await command('outbox', 'status')).text).toContain('SCHEMA_MISSING');
  expect((await command('doctor')).text).toMatch(/^note +collections/m);
  expect((await command('migrate')).code).toBe(0);
  expect(await command('doctor')).toMatchObject({
    code: 0,
    text: expect.stringMatching(/^ok +collections/m) as string,
  });

  const mails = await client.db().createCollection('mails');
  const ship = defineSaga(
    'ship',
    async (s: SagaContext<string, Record<string, unknown>, ClientSession>, order) => {
      await s.transaction('ship', {
        run: (tx) => q.outbox.publish(tx, { id: 'e2', topic: 'shipped', payload: order }),
      });
    },
  );
  let [reports, isBroken] = [0, true];
  await using q = await quorate<Events, MongoDatabase>({
    db: open(),
    migrate: false,
    start: false,
    onError: () => undefined,
    sagas: [ship],
    jobs: { report: { cron: '0 0 29 2 *', run: () => reports++ } },
    events: {
      async placed(message): Promise<void> {
        expectTypeOf(message.payload).toEqualTypeOf<Events['placed']>();
        await q.inbox('mail').transaction(q.db, message, async (session) => {
          expectTypeOf(session).toEqualTypeOf<ClientSession>();
          await mails.insertOne(message.payload, { session });
          await q.coordinator.begin(ship, {
            id: 's1',
            input: message.payload.order.toHexString(),
            tx: session,
          });
        });
      },
      shipped(): void {
        if (isBroken) throw new NonRetryableError('the van is broken');
      },
    },
  });
  const payload = { order: new ObjectId(), at: new Date(5) };
  await q.db.transaction((session) => q.outbox.publish(session, { topic: 'placed', key: 'o', payload }));
  await q.jobs.list();
  expect((await command('job', 'run', '--name', 'report')).code).toBe(0);
  await q.drain();
  expect([await mails.find().toArray(), reports]).toMatchObject([[payload], 1]);
  expect((await command('job', 'runs', '--name', 'report')).text).toContain('succeeded');
  expect((await command('saga', 'list', '--status', 'completed')).text).toContain('s1');
  expect((await command('outbox', 'list', '--state', 'dead')).text).toContain('the van is broken');

  await using lease = await q.locks.acquire('nightly', { leaseMs: 600_000 });
  const inspector = q.inspector({ token: 'a token for this test alone', enabled: true });
  for (const [panel, shown] of Object.entries({
    Outbox: 'e2',
    Sagas: '"value":"completed","count":1',
    Jobs: 'report',
    Locks: lease.key,
  })) {
    const headers = { authorization: 'Bearer a token for this test alone', 'x-quorate-inspector': '1' };
    const answer = await inspector.fetch(new Request(`http://localhost/?panel=${panel}`, { headers }));
    const first = await answer.body?.getReader().read();
    expect(Buffer.from(first?.value as Uint8Array).toString()).toContain(shown);
  }

  isBroken = false;
  expect((await command('outbox', 'replay', '--json')).text).toMatch(/"replayed": ?1/);
  await q.drain();
  expect(await q.outbox.status(q.db)).toMatchObject({ pending: 0, dead: 0 });
  await q.start();
  await expect.poll(() => q.health().status).toBe('working');

  // A replica that has never used the inbox prunes it too.
  await client
    .db()
    .collection('quorate_inbox')
    .updateMany({}, { $set: { at: 1 } });
  await using other = await quorate({ db: open(), start: false });
  expectTypeOf(other.db).toEqualTypeOf<MongoDatabase>();
  await expect
    .poll(() => other.prune().then(() => client.db().collection('quorate_inbox').countDocuments()))
    .toBe(0);
}, 180_000);

it('shares one instance between two evaluations of a module', async () => {
  await using own = await freshDatabase('mongodb');
  const db = mongoDatabase(client.db(new URL(own.url).pathname.slice(1)), { timeoutMs: 50_000 });
  const arrived: unknown[] = [];
  const events = { shipped: ({ payload }: { payload: string }) => arrived.push(payload) };
  const evaluate = () =>
    sharedQuorate<Pick<Events, 'shipped'>, MongoDatabase>('mongodb', () => ({ db, events, start: false }), {
      replace: false,
    });
  await using q = await evaluate().get();
  expect(await evaluate().get()).toBe(q);
  await q.db.transaction((session) => q.outbox.publish(session, { topic: 'shipped', payload: 'lamp' }));
  await q.drain();
  expect(arrived).toEqual(['lamp']);
}, 180_000);

it("lets the doctor ask for the time-out that frees a silent commit's connection", async () => {
  expect((await command('doctor')).text).toContain('give a MongoClient socketTimeoutMS');
  const folder = mkdtempSync(join(tmpdir(), 'quorate-clients-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'clients.cjs');
  const [driver, url] = [createRequire(import.meta.url).resolve('mongodb'), fresh.url].map((text) =>
    JSON.stringify(text),
  );
  writeFileSync(
    file,
    `const { MongoClient } = require(${driver});
    exports.bare = new MongoClient(${url});
    exports.bounded = new MongoClient(${url}, { socketTimeoutMS: 60000 });`,
  );
  expect((await command('doctor', '--clients', file)).text).toMatch(
    /^fail +client time-outs +bare has none, bounded has 60000 ms/m,
  );
});

it('keeps the dates and ids in the event of a schedule', async () => {
  const payload = { order: new ObjectId(), at: new Date(5) };
  const arrived: unknown[] = [];
  await using q = await quorate({
    db: open(),
    schedules: true,
    events: { tick: (message) => arrived.push(message.payload) },
  });
  await q.db.transaction((tx) =>
    q.schedules.set('a', { everyMs: 1_000, event: { topic: 'tick', payload } }, { tx }),
  );
  await expect.poll(() => arrived[0], { timeout: 50_000 }).toStrictEqual(payload);
});
