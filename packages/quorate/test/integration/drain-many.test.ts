// @tier slow
// The clock of a test stands still, so no task of a batch may be due a moment after the others.
import { PGlite } from '@electric-sql/pglite';
import { MissingSchemaError } from '@quorate/sql';
import { defineTask } from 'quorate';
import { testQuorate } from 'quorate/testing';
import { afterAll, expect, it } from 'vitest';

const db = new PGlite();
afterAll(() => db.close());

it.each(
  Object.entries({
    plain: {},
    serial: { localConcurrency: 1 },
    keyed: { concurrency: { limit: 1, key: () => 'tenant' } },
    limited: { limit: { total: 1 } },
  }),
)('runs a whole batch of a %s queue on PGlite, on time and in order', async (name, options) => {
  const ran: string[] = [];
  const task = defineTask(name, (input: string) => void ran.push(input), options);
  await using q = await testQuorate({ db, tasks: [task] });
  const inputs = ['cy', 'ann', 'di', 'bob'];
  const begin = (more: (input: string) => object) =>
    q.task(task).beginMany(inputs.map((input) => ({ input, ...more(input) })));

  for (const more of [
    () => ({}),
    (input: string) => ({ id: `${name} ${input}` }),
    () => ({ runAt: new Date(0) }),
  ]) {
    await begin(more);
    await q.drain();
    expect(ran.splice(0)).toEqual(inputs);
  }
  for (const more of [() => ({ delayMs: 1_000 }), () => ({ runAt: new Date(q.now() + 1_000) })]) {
    await begin(more);
    await q.advance(999);
    expect(ran).toEqual([]);
    await q.advance(1);
    expect(ran.splice(0)).toEqual(inputs);
  }
});

it('keeps the order of a large batch with inputs of many sizes, and runs a batch that a task begins', async () => {
  const ran: number[] = [];
  const batch = (from: number, length: number) =>
    Array.from({ length }, (_, at) => ({ input: { n: from + at, text: 'x'.repeat((at * 617) % 1_400) } }));
  const page = defineTask('page', ({ n }: { n: number }) => void ran.push(n));
  const book = defineTask('book', async (from: number): Promise<void> => {
    await q.task(page).beginMany(batch(from, 3));
  });
  await using q = await testQuorate({ db, schema: 'print', tasks: [page, book] });
  await q.task(page).begin({ input: { n: 0 } });
  await q.task(page).beginMany(batch(1, 600));
  await q.drain();
  await q.task(book).begin({ input: 601 });
  await q.drain();
  expect(ran).toEqual(Array.from({ length: 604 }, (_, n) => n));
});

it('needs the table of sagas only for a drain that has tasks', async () => {
  await using without = await testQuorate({ db, schema: 'dropped' });
  await using q = await testQuorate({ db, schema: 'dropped', tasks: [defineTask('page', () => undefined)] });
  await db.exec('drop table dropped.saga_instance cascade');
  await without.drain();
  await expect(q.drain()).rejects.toBeInstanceOf(MissingSchemaError);
});
