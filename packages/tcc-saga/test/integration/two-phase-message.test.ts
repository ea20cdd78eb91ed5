import type { SqlTransaction } from '@quorate/sql';
import { type Coordinator, createCoordinator, tccSagaEvents, twoPhaseMessage } from '@quorate/tcc-saga';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { nextEvent, sagaServer, uniqueId } from './support.js';

describe.each(['postgres', 'mysql'] as const)('a two-phase message from %s', (kind) => {
  let local: Awaited<ReturnType<typeof sagaServer>>;
  let central: typeof local;
  beforeAll(async () => {
    [local, central] = await Promise.all([sagaServer(kind), sagaServer(kind)]);
    await local.db.query('create table sent (id varchar(64))');
  });
  afterAll(() => Promise.all([local.drop(), central.drop()]));

  function setUp(checkAfterMs: number) {
    const id = uniqueId('message');
    const delivered: string[] = [];
    const message = twoPhaseMessage<string>(id, {
      db: local.db,
      checkAfterMs,
      deliver: {
        mail({ input, attempt }) {
          if (attempt === 1) throw new Error('not now');
          delivered.push(input);
        },
      },
    });
    const coordinator = createCoordinator({
      db: central.db,
      definitions: [message.definition],
      pollMs: 20,
      onError: () => undefined,
    });
    onTestFinished(() => coordinator.close());
    const send = (then?: () => unknown, through = coordinator) =>
      message.send(through, { id, input: 'hello' }, async (tx: SqlTransaction) => {
        await tx.query(`insert into sent values ('${id}')`);
        await then?.();
      });
    const end = async () => {
      coordinator.start();
      const { status } = await coordinator.wait(id);
      return {
        status,
        delivered,
        rows: (await local.db.query(`select 1 from sent where id = '${id}'`)).rows.length,
      };
    };
    return { id, message, coordinator, send, end };
  }

  const SENT = { status: 'completed', delivered: ['hello'], rows: 1 };
  const DROPPED = { status: 'compensated', delivered: [], rows: 0 };
  const rollBack = (): never => {
    throw new Error('changed my mind');
  };

  it('is delivered after the commit without waiting for the check, once for each id', async () => {
    const { send, end, coordinator } = setUp(3_600_000);
    coordinator.start();
    await send();
    await send();
    expect(await end()).toEqual(SENT);
  });

  it('is dropped after a rollback', async () => {
    const { send, end } = setUp(3_600_000);
    await expect(send(rollBack)).rejects.toThrow('changed my mind');
    expect(await end()).toEqual(DROPPED);
  });

  it('is delivered although its sender falls silent after the commit', async () => {
    const { send, end, coordinator } = setUp(1);
    const silent: Partial<Coordinator> = {
      begin: coordinator.begin.bind(coordinator),
      signal: () => Promise.reject(new Error('gone')),
    };
    await send(undefined, silent as Coordinator);
    expect(await end()).toEqual(SENT);
  });

  it('is dropped when its sender stalls before the transaction, which then cannot commit', async () => {
    const { id, message, send, end, coordinator } = setUp(1);
    await coordinator.begin(message.definition, { id, input: 'hello', delayMs: 1 });
    await end();
    await expect(send()).rejects.toMatchObject({ code: 'MESSAGE_DROPPED' });
    expect(await end()).toEqual(DROPPED);
  });

  it.each([true, false])(
    'follows a transaction that is still open at the check; it commits: %s',
    async (commits) => {
      const { id, send, end, coordinator } = setUp(1);
      await Promise.allSettled([
        send(async () => {
          const checking = nextEvent(
            tccSagaEvents.step,
            (event) => event.id === id && event.point === 'invoking',
          );
          coordinator.start();
          await checking;
          await coordinator.status(id);
          if (!commits) rollBack();
        }),
      ]);
      expect(await end()).toEqual(commits ? SENT : DROPPED);
    },
  );
});
