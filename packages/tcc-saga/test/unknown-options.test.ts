// A call with an option that it does not know is refused before it has an effect.
import {
  createCoordinator,
  defineSaga,
  defineTask,
  memoryStore,
  surveySagas,
  taskClient,
} from '@quorate/tcc-saga';
import { describe, expect, it, onTestFinished } from 'vitest';

const mail = defineTask('mail', () => undefined);
const order = defineSaga('order', () => Promise.resolve());

function open() {
  const coordinator = createCoordinator({ db: memoryStore(), definitions: [mail, order] });
  onTestFinished(() => coordinator.close());
  return { coordinator, mails: taskClient(coordinator, mail) };
}

describe('options in an argument after the last one', () => {
  it('begin nothing', async () => {
    const { coordinator, mails } = open();
    await expect(mails.begin({ input: 1 }, { tx: {} })).rejects.toMatchObject({
      code: 'INVALID_OPTION',
      option: 'extraArgument.tx',
    });
    await expect(coordinator.begin(order, { input: 1 }, { id: 'order-1' })).rejects.toMatchObject({
      code: 'INVALID_OPTION',
      option: 'extraArgument.id',
    });
    expect(await coordinator.list()).toEqual([]);
  });

  it('pass if they are undefined, and so do the arguments that map adds', async () => {
    const { coordinator, mails } = open();
    await mails.begin({ input: 1 }, { tx: undefined });
    // eslint-disable-next-line @typescript-eslint/unbound-method -- programs pass it like this
    await Promise.all([{ input: 2 }, { input: 3 }].map(mails.begin));
    await Promise.all([{ input: 4 }].map(coordinator.begin.bind(coordinator, order)));
    expect((await coordinator.list()).map(({ input }) => input)).toEqual([1, 2, 3, 4]);
  });
});

const UNKNOWN = (option: string) => ({ code: 'INVALID_OPTION', option });

it.each([
  ['an age', { olderThanMs: 0 }],
  ['only the ages of a task', { olderThanMs: Infinity, tasks: { mail: { completedMs: 0 } } }],
])('prune with %s deletes nothing if it gets a limit', async (_, options) => {
  const { coordinator, mails } = open();
  await mails.begin({ input: 1 });
  await coordinator.drain();
  await expect(coordinator.prune({ ...options, limit: 1 })).rejects.toMatchObject(
    UNKNOWN('coordinator.prune.limit'),
  );
  expect(await mails.count({ status: 'completed' })).toBe(1);
});

it('close leaves the coordinator open', async () => {
  const { coordinator, mails } = open();
  await expect(coordinator.close({ drainMS: 0 })).rejects.toThrow('did you mean drainMs?');
  expect(await mails.begin({ input: 1 })).toMatchObject({ created: true });
});

it('a task has no attempts at a compensation', () => {
  expect(() => defineTask('mail', () => undefined, { retry: { compensationAttempts: 1 } })).toThrow(
    expect.objectContaining(UNKNOWN('retry.compensationAttempts')),
  );
});

it.each([
  ['count', (survey, filter) => survey.count(filter), 'status'],
  ['unfinished', (survey, filter) => survey.unfinished(filter, 1), 'statuses'],
  ['troubled', (survey, filter) => survey.troubled(filter, 1), 'statuses'],
  ['ended', (survey, filter) => survey.ended(filter, 1), 'statuses'],
  ['minutes', (survey, filter) => survey.minutes(1, filter), 'withinMs'],
])('%s of a survey refuses a condition that it would ignore', async (_, ask, name) => {
  const survey = surveySagas(open().coordinator);
  await expect(ask(survey, { [name]: 1 })).rejects.toMatchObject(UNKNOWN(`filter.${name}`));
});

it('the context of a task or a step can stand for the options of a wait', async () => {
  const { coordinator, mails } = open();
  const inTask = defineTask('in task', (id: string, context) =>
    mails.result(id, context).then(() => 'waited'),
  );
  const inStep = defineSaga('in step', (s, id: string) =>
    s.step('wait', { run: async (context) => (await coordinator.wait(id, context)).status }),
  );
  for (const definition of [inTask, inStep]) coordinator.register(definition);
  await coordinator.start();
  const { id: input } = await mails.begin({ input: 1 });
  const results = [];
  for (const definition of [inTask, inStep])
    results.push((await coordinator.wait((await coordinator.begin(definition, { input })).id)).result);
  expect(results).toEqual(['waited', 'completed']);
});
