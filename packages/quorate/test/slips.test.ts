// Slips that a program without a type check can make are named by a warning or an error.
import Database from 'better-sqlite3';
import { defineSaga, defineTask } from 'quorate';
import { testQuorate } from 'quorate/testing';
import { expect, it, onTestFinished } from 'vitest';

const mail = defineTask('mail', () => undefined);
const order = defineSaga('order', () => Promise.resolve());

async function open() {
  const q = await testQuorate({ db: new Database(':memory:'), tasks: [mail], sagas: [order] });
  const warnings: string[] = [];
  const note = ({ message }: Error) => warnings.push(message);
  process.on('warning', note);
  onTestFinished(async () => {
    process.off('warning', note);
    await q.close();
  });
  const publish = (...args) => q.db.transaction((tx) => q.outbox.publish(tx, ...args));
  return { q, warnings, publish };
}

it('refuses options in an argument after the last one', async () => {
  const { q, publish } = await open();
  await expect(q.task(mail).begin({ input: 1 }, { tx: q.db })).rejects.toThrow(/\btx must be left out/);
  await expect(q.coordinator.begin(order, { input: 1 }, { id: 'order-1' })).rejects.toThrow(
    /\bid must be left out/,
  );
  await expect(publish({ topic: 't', payload: 1 }, { delayMs: 5 })).rejects.toThrow(
    /INVALID_OPTION.*delayMs/,
  );
  expect([await q.task(mail).list(), await q.coordinator.list()]).toEqual([[], []]);
  expect((await q.db.query('select * from outbox_message')).rows).toEqual([]);
  expect(await q.task(mail).begin({ input: 1 }, { tx: undefined })).toMatchObject({ created: true });
});

it('takes the arguments that map adds', async () => {
  const { q, warnings } = await open();
  const mails = q.task(mail);
  const begun = await Promise.all([{ input: 1 }, { input: 2 }].map(mails.begin.bind(mails)));
  await new Promise(setImmediate);
  expect([begun.map(({ created }) => created), warnings]).toEqual([[true, true], []]);
});

it('names the path of a bigint in a payload, also before a cycle', async () => {
  const { publish } = await open();
  const payload = { lines: [{ id: 1 }, { id: 2n }] };
  Object.assign(payload, { self: payload });
  await expect(publish({ topic: 't', payload })).rejects.toThrow(
    'PAYLOAD_NOT_JSON: message.payload.lines[1].id cannot be written as JSON',
  );
  payload.lines.pop();
  await expect(publish({ topic: 't', payload })).rejects.toThrow(
    /^PAYLOAD_NOT_JSON: message.payload cannot be written as JSON: .*circular/,
  );
});

it('shows a date that is out of range', async () => {
  const { publish } = await open();
  await expect(publish({ topic: 't', payload: 1, deliverAt: new Date(-1) })).rejects.toThrow(
    /from 1970 to 2199.*1969-12-31T23:59:59.999Z/,
  );
});
