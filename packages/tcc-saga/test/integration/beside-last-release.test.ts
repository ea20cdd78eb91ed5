// @tier slow
import * as today from '@quorate/tcc-saga';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { LAST_RELEASE } from '../../../../scripts/releases.js';
import { type Kit, kitOf } from '../fuzz/earlier-releases.js';
import { sagaDatabase } from './support.js';

const [database, before] = await Promise.all([sagaDatabase(), kitOf(LAST_RELEASE)]);
afterAll(() => database.drop());

const COUNT = 60;
const LONG = { timeoutMs: 120_000 };

function open(kit: Kit, name: string) {
  const account = kit.defineSaga(name, async (s, count: number) => {
    for (let round = 0; round < 10; round++) {
      const { payload, reply } = await s.receive('add');
      reply([count++, payload]);
    }
    return count < COUNT ? s.continueAs(count) : count;
  });
  const coordinator = kit.createCoordinator({ db: database.db, definitions: [account], pollMs: 200 });
  onTestFinished(() => coordinator.close());
  return { coordinator, account, client: kit.sagaClient(coordinator) };
}

it.each([
  ['today', [today]],
  ['the last release', [before]],
  ['both', [before, today]],
])('callers of both releases get their replies from a backlog, with workers of %s', async (id, workers) => {
  const callers = [open(before, id), open(today, id)] as const;
  await callers[0].coordinator.begin(callers[0].account, { id, input: 0 });
  const texts = Array.from({ length: COUNT }, (_, at) => String(at).padEnd(200, '.'));
  const ask = (text: string, at: number, hasKey: boolean) =>
    callers[at % 2 === 0 ? 0 : 1].client.request(id, 'add', text, {
      ...LONG,
      ...(hasKey && { dedupeKey: text }),
    });
  const asked = Promise.all(texts.map((text, at) => ask(text, at, at % 3 > 0)));
  await expect
    .poll(async () => (await callers[1].coordinator.status(id))?.messages.length, { timeout: 60_000 })
    .toBe(COUNT);
  for (const kit of workers) await open(kit, id).coordinator.start();

  const replies = (await asked) as [count: number, text: string][];
  expect(replies.map(([, text]) => text)).toEqual(texts);
  expect(new Set(replies.map(([count]) => count))).toEqual(new Set(texts.keys()));
  // Each repeat comes from the other release.
  for (const at of [1, 2, 58, 59]) expect(await ask(texts[at] ?? '', at + 1, true)).toEqual(replies[at]);
  for (const { coordinator } of callers) {
    expect(await coordinator.wait(id)).toMatchObject({ result: COUNT });
    for (const { messages } of await coordinator.list({ definition: id }))
      expect(messages.filter(({ signal }) => signal === undefined)).toEqual([]);
  }
});
