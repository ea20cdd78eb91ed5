// Three services on SQLite in memory. Chance picks the next event from all that were ever published, and lets transactions fail.
import { seededRandom } from '@quorate/runtime';
import { testSeeds } from '@quorate/simulator';
import { migrate, type SqlTransaction } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { barrierSchema, BranchRefused, choreography, type EventPublisher } from '@quorate/tcc-saga';
import Database from 'better-sqlite3';
import { afterAll, expect, it } from 'vitest';

const client = new Database(':memory:');
const db = sqliteDatabase(client);
const STEPS = ['a', 'b', 'c'];
const flow = choreography('order', STEPS);
const crash = new Error('crash');
afterAll(() => client.close());

/** Runs one saga, and returns its effects in order. */
async function effectsOf(seed: number): Promise<string> {
  const random = seededRandom(seed);
  const mayCrash = (): void => {
    if (random() < 0.15) throw crash;
  };
  const note = async (tx: SqlTransaction<'sqlite'>, what: string): Promise<void> => {
    await tx.query('insert into effect values (?)', [what]);
    mayCrash();
  };
  const publisher: EventPublisher = {
    async publish(tx, message) {
      await tx.query('insert into event values (?)', [JSON.stringify(message)]);
      mayCrash();
    },
  };
  const members = STEPS.map((step) =>
    flow.join<'sqlite'>(step, {
      db,
      publisher,
      async run(tx) {
        await note(tx, step);
        if (random() < 0.2) throw new BranchRefused('not at the moment');
        return step.toUpperCase();
      },
      compensate: (tx, { outputs, refusal }) =>
        note(tx, `undo ${String(outputs[step])} for ${String(refusal?.step)}`),
      ...(step === 'a' && { onCompleted: (tx, { outputs }) => note(tx, Object.values(outputs).join('')) }),
    }),
  );
  const handlers = Object.fromEntries(members.flatMap((member) => Object.entries(member.handlers)));
  const column = (table: string) =>
    client.prepare(`select * from ${table} order by rowid`).pluck().all() as string[];

  client.exec('delete from event; delete from effect');
  const acknowledged = new Set<number>();
  for (
    let events = column('event');
    acknowledged.size <= events.length || random() < 0.7;
    events = column('event')
  ) {
    const at = Math.floor(random() * (events.length + 1)) - 1;
    const message = JSON.parse(events[at] ?? 'null') as { topic: string; payload: unknown } | null;
    try {
      if (message === null) await members[0]?.begin(String(seed), null);
      else await (handlers[message.topic] ?? expect.fail(`nobody handles ${message.topic}`))(message);
      acknowledged.add(at);
    } catch (error) {
      if (message === null && error instanceof BranchRefused) acknowledged.add(at);
      else if (error !== crash) throw error;
    }
  }
  return column('effect').join(', ');
}

it('does all steps or undoes them in reverse, however events are repeated and transactions fail', async () => {
  await migrate(db, barrierSchema);
  client.exec('create table event (message text); create table effect (what text)');
  const ends = ['', 'a, undo A for b', 'a, b, undo B for c, undo A for c', 'a, b, c, ABC'];
  const seen = new Set<string>();
  const { from, count } = testSeeds(1_000);
  for (let seed = from; seed < from + count; seed++) {
    const effects = await effectsOf(seed);
    expect(ends, `seed ${String(seed)}`).toContain(effects);
    seen.add(effects);
  }
  if (count >= 1_000) expect(seen.size).toBe(ends.length);
});

it('names what is wrong with a choreography or an event', async () => {
  const part = { db, publisher: { publish: () => Promise.resolve() }, run: () => 1 };
  expect(() => choreography('circle', ['a', 'b', 'a'])).toThrow(/all different/);
  expect(() => flow.join('d', part)).toThrow(/step/);
  expect(() => flow.join('b', part)).toThrow(/compensate/);
  const last = flow.join('c', part);
  await expect(last.begin('id', null)).rejects.toThrow(/the first step/);
  for (const payload of [null, 'text', { gid: 'id' }, { gid: 7, outputs: {} }])
    await expect(last.handlers['order.b.done']?.({ payload })).rejects.toMatchObject({
      code: 'INVALID_OPTION',
    });
});
