// @tier slow
import { createTransactionManager, sqlDecisions } from '@quorate/atomic-commit';
import { main } from '@quorate/atomic-commit/cli';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { createPool } from 'mysql2/promise';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { listPrepared } from '../../src/recovery/forgotten.js';
import { type Bank, newBank, transfer, uniqueName } from './bank.fixture.js';

let bank: Bank;
let databases: string;

beforeAll(async () => {
  bank = await newBank();
  databases = `${bank.urls.postgres},${bank.urls.mysql}`;
});

afterAll(() => bank.close());

/** Runs a command; its output as JSON, or its error. */
async function run(
  ...args: string[]
): Promise<{ code: number; lines: Record<string, string>; error: string }> {
  const [out, errors]: [string[], string[]] = [[], []];
  const output = { out: (line: string) => out.push(line), error: (line: string) => errors.push(line) };
  const code = await main([...args, '--json'], output);
  return {
    code,
    lines: JSON.parse(out.join('') || '{}') as Record<string, string>,
    error: errors.join('\n'),
  };
}

/** The sentence that `in-doubt` prints about a branch. */
async function sentenceOn(branch: string, databases: string): Promise<string | undefined> {
  const lines: string[] = [];
  const print = (line: string) => lines.push(line);
  await main(['in-doubt', '--databases', databases], { out: print, error: print });
  return lines.find((line) => line.startsWith(`${branch}: `))?.slice(branch.length + 2);
}

/** Leaves a transfer prepared at both databases; `decided` says whether its decision was stored. */
async function forget(decided: boolean): Promise<string> {
  const name = uniqueName();
  const decisions = sqlDecisions(bank.ledger);
  const id = `quorate/${name}/1-0`;
  let connection: unknown;
  for (const participant of [bank.orders, bank.stock]) {
    const branch = await participant.begin(id, {
      isolation: undefined,
      signal: new AbortController().signal,
    });
    const change = participant === bank.orders ? '- 10' : '+ 10';
    await branch.tx.query(`update account set balance = balance ${change} where id = 1`);
    if (participant === bank.stock)
      connection = (await branch.tx.query('select connection_id() as id')).rows[0]?.['id'];
    await branch.prepare();
    branch.leave();
  }
  // MariaDB lets nobody else end the branch until it has noticed that its connection is closed.
  const open = 'select id from information_schema.processlist where id = ?';
  await expect.poll(async () => (await bank.mysql.query(open, [connection])).rows).toEqual([]);
  if (decided) await decisions.decide({ id, receipts: {} }, 'commit');
  return id;
}

/** The coordinator of a transaction. */
function nameOf(id: string): string {
  return id.split('/')[1] ?? '';
}

it('lists what is in doubt, with what it blocks, and ends it as the decisions say', async () => {
  const id = await forget(true);
  const giveUp = new AbortController();
  onTestFinished(() => {
    giveUp.abort();
  });
  const blocked = bank.postgres.transaction(
    (tx) => tx.query('update account set balance = balance + 0 where id = 1'),
    { signal: giveUp.signal },
  );
  const state = async (): Promise<string | undefined> => sentenceOn(`${id}/orders`, databases);
  await expect
    .poll(state)
    .toMatch(
      /^PostgreSQL, database \w+, prepared \d+ s ago, locks rows of account, blocks 1 sessions, for up to \d+ s$/,
    );
  expect(await sentenceOn(`${id}/stock`, databases)).toMatch(/^MariaDB or MySQL/);
  expect((await run('in-doubt', '--databases', databases)).lines).toMatchObject({
    [`${id}/orders`]: { dialect: 'postgres', tables: ['account'], blockedSessions: 1 },
    [`${id}/stock`]: { dialect: 'mysql', server: { lockedRows: expect.any(Number) as number } },
  });

  const resolve = [
    'resolve',
    '--databases',
    databases,
    '--decisions',
    bank.urls.postgres,
    '--name',
    nameOf(id),
  ];
  const patient = await run(...resolve.with(2, bank.urls.postgres));
  expect(patient.lines).toEqual({});
  const ended = await run(...resolve, '--older-than-s', '0');
  expect(ended.lines).toEqual({ [`${id}/orders`]: 'committed', [`${id}/stock`]: 'committed' });
  await blocked;
  expect(await bank.balances()).toEqual([490, 510]);
});

it('tells ages by the clock of the server, in whatever time zone its sessions are', async () => {
  const id = await forget(false);
  const pool = createPool({ uri: bank.urls.mysql, connectionLimit: 1 });
  await pool.query(`set time_zone = '+08:00'`);
  const prepared = await listPrepared(mysqlDatabase(pool));
  await pool.end();
  const { state } = prepared.find(({ name }) => name === `${id}/stock`) ?? {};
  const [, age] = /begun up to (-?\d+) s ago/.exec(state ?? '') ?? [];
  expect(Number(age)).toBeLessThan(3600);
  await run(
    ...['resolve', '--databases', databases, '--decisions', bank.urls.postgres],
    ...['--name', nameOf(id), '--older-than-s', '0'],
  );
});

it('rolls back what was never decided, so that its coordinator cannot commit it later', async () => {
  const before = await bank.balances();
  const id = await forget(false);
  const ended = await run(
    ...['resolve', '--databases', databases, '--decisions', bank.urls.postgres],
    ...['--name', nameOf(id), '--older-than-s', '0'],
  );
  expect(ended.lines[`${id}/orders`]).toBe('rolled back');
  expect(await bank.balances()).toEqual(before);
  expect(await sqlDecisions(bank.ledger).decide({ id, receipts: {} }, 'commit')).toBe('abort');
});

it('ends a transaction of another tool by hand, and refuses what is not there', async () => {
  await bank.postgres.session(async (session) => {
    await session.query('begin');
    await session.query('update account set balance = 7 where id = 2');
    await session.query(`prepare transaction 'by hand'`);
  });
  const { lines } = await run('resolve', '--databases', databases, '--id', 'by hand', '--outcome', 'commit');
  expect(lines).toEqual({ 'by hand': 'committed' });
  const again = await run('resolve', '--databases', databases, '--id', 'by hand', '--outcome', 'commit');
  expect(again).toMatchObject({ code: 1, error: expect.stringContaining('INVALID_OPTION') as string });
});

it('finds nothing after an ordinary transaction', async () => {
  const participants = [bank.orders, bank.stock] as const;
  const name = uniqueName();
  const manager = createTransactionManager({ name, participants, decisions: sqlDecisions(bank.ledger) });
  await manager.atomic(participants, (transactions) => transfer(transactions, 1));
  await manager.close();
  const { lines } = await run('in-doubt', '--databases', databases);
  expect(Object.keys(lines).filter((id) => id.includes(name))).toEqual([]);
});
