// @tier slow
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createTransactionManager, sqlDecisions } from '@quorate/atomic-commit';
import { remoteParticipant } from '@quorate/atomic-commit/transport';
import { errorCode } from '@quorate/runtime';
import { compiled } from '@quorate/testing';
import { createTransport, whenReady } from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';
import { expect, it, onTestFinished } from 'vitest';
import { newBank, uniqueName } from './bank.fixture.js';
import { MOMENTS } from './death.fixture.js';
import type { Offered, ServiceTask } from './service.fixture.js';

const program = await compiled(join(import.meta.dirname, 'service.fixture.ts'));

it.each(MOMENTS)(
  'commits everywhere or nowhere when a service that takes part is killed %s',
  async (moment) => {
    const bank = await newBank();
    onTestFinished(() => bank.close());
    const link = createTcpLink({
      self: 'coordinator',
      clusterId: 'bank',
      auth: 'none',
      acceptUnknown: true,
      listen: { port: 0 },
    });
    await using transport = createTransport(link);
    await transport.start();
    const start = (dieAt: ServiceTask['dieAt']): Promise<unknown> => {
      const task: ServiceTask = {
        urls: bank.urls,
        coordinator: `127.0.0.1:${String(link.address()?.port)}`,
        dieAt,
      };
      const child = fork(program, [JSON.stringify(task)], { execArgv: ['--enable-source-maps'] });
      onTestFinished(() => void child.kill());
      return once(child, 'exit');
    };
    const exited = start(moment);
    await whenReady(transport, ['service'], { timeoutMs: 60_000 });

    const name = uniqueName();
    const participants = [
      bank.orders,
      remoteParticipant<Offered>(transport, { name: 'stock', node: 'service' }),
    ] as const;
    await using manager = createTransactionManager({
      name,
      participants,
      decisions: sqlDecisions(bank.ledger),
      recoverEveryMs: 100,
      onError: () => undefined,
    });
    const end = await manager
      .atomic(
        participants,
        async ([orders, stock]) => {
          await orders.query('update account set balance = balance - 10 where id = 1');
          await stock.call('add', 10);
        },
        { timeoutMs: 60_000 },
      )
      .then(() => 'committed', errorCode);
    expect(end).toBe(moment.endsWith('vote') ? 'VOTED_NO' : 'committed');
    expect(await exited).toEqual([null, 'SIGKILL']);

    void start(undefined);
    await expect.poll(() => bank.inDoubt(name), { timeout: 60_000 }).toEqual([]);
    await expect.poll(() => bank.balances()).toEqual(end === 'committed' ? [490, 510] : [500, 500]);
  },
);
