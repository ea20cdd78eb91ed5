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

it('warns of options in an argument after the last one', async () => {
  const { q, warnings, publish } = await open();
  await q.task(mail).begin({ input: 1 }, { tx: q.db });
  await q.coordinator.begin(order, { input: 1 }, { id: 'order-1', delayMs: undefined });
  await publish({ topic: 't', payload: 1 }, { delayMs: 5 });
  await expect
    .poll(() => warnings)
    .toEqual([
      expect.stringMatching(/^OPTION_IGNORED: tx in an extra argument has no effect: a task/),
      expect.stringMatching(/^OPTION_IGNORED: id in an extra argument has no effect: a saga/),
      expect.stringMatching(/^OPTION_IGNORED: delayMs in an extra argument has no effect: a message/),
    ]);
});

it('does not warn of the arguments that map adds', async () => {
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
