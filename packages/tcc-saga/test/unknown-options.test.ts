// A call with an option that it does not know is refused before it has an effect.
import { createCoordinator, defineSaga, defineTask, memoryStore, taskClient } from '@quorate/tcc-saga';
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
    await Promise.all([{ input: 2 }, { input: 3 }].map(mails.begin));
    await Promise.all([{ input: 4 }].map(coordinator.begin.bind(coordinator, order)));
    expect((await coordinator.list()).map(({ input }) => input)).toEqual([1, 2, 3, 4]);
  });
});
