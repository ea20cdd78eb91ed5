// @tier slow
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createTransactionManager, sqlDecisions } from '@quorate/atomic-commit';
import { compiled } from '@quorate/testing';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Bank, newBank, uniqueName } from './bank.fixture.js';
import type { Task } from './coordinator.fixture.js';

let bank: Bank;
let program: string;

beforeAll(async () => {
  program = await compiled(join(import.meta.dirname, 'coordinator.fixture.ts'));
  bank = await newBank();
});

afterAll(async () => {
  await bank.close();
});

async function killed(task: Omit<Task, 'urls'>): Promise<void> {
  const child = fork(program, [JSON.stringify({ urls: bank.urls, ...task })], {
    execArgv: ['--enable-source-maps'],
  });
  const [, signal] = (await once(child, 'exit')) as [number | null, string | null];
  expect(signal, task.dieAt).toBe('SIGKILL');
}

const points = [
  'begun',
  'worked',
  'deciding',
  'decided',
  ...['preparing', 'prepared', 'finishing', 'finished'].flatMap((point) => [
    `${point} orders`,
    `${point} stock`,
  ]),
];

it('leaves nothing in doubt and loses no money when the coordinator is killed at any named point', async () => {
  const name = uniqueName();
  const accountOf = (point: string): number => 10 + points.indexOf(point);
  for (const point of points) {
    for (const db of [bank.postgres, bank.mysql])
      await db.query(`insert into account values (${String(accountOf(point))}, 0)`);
  }
  const queue = [...points];
  const kill = async (): Promise<void> => {
    for (let dieAt = queue.shift(); dieAt !== undefined; dieAt = queue.shift())
      await killed({ name, dieAt, account: accountOf(dieAt) });
  };
  await Promise.all([kill(), kill(), kill()]);
  const survivor = createTransactionManager({
    name,
    participants: [bank.orders, bank.stock],
    decisions: sqlDecisions(bank.ledger),
    abandonedAfterMs: 200,
  });
  await expect
    .poll(async () => {
      await survivor.recover();
      return bank.inDoubt(name);
    })
    .toEqual([]);
  await survivor.close();

  for (const point of points) {
    const select = `select balance from account where id = ${String(accountOf(point))}`;
    const [left, right] = await Promise.all([bank.postgres.query(select), bank.mysql.query(select)]);
    // Exactly the transfers whose decision was stored took effect.
    const moved = /^(decided|finish)/.test(point) ? 1 : 0;
    expect([Number(left.rows[0]?.['balance']), Number(right.rows[0]?.['balance'])], point).toEqual([
      0 - moved,
      moved,
    ]);
  }
});
