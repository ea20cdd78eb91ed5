// @tier slow
// PostgreSQL while its operators work on it (seen with version 15).
import { createTransactionManager, OutcomeUnknownError, sqlDecisions } from '@quorate/atomic-commit';
import { freshDatabase, isolated, TWO_PHASE } from '@quorate/testing';
import { expect, it, onTestFinished, vi } from 'vitest';
import { fillBank, openBank, transfer, uniqueName } from './bank.fixture.js';

/** A bank on a server of its own, where a setting changes between the votes and the decision. */
async function changingBeforeDecision(setting: string, value: string) {
  const [server, database] = await Promise.all([
    isolated('postgres', { settings: TWO_PHASE }),
    freshDatabase('mysql'),
  ]);
  const bank = openBank({ postgres: server.url, mysql: database.url });
  await fillBank(bank);
  const set = async (to: string): Promise<void> => {
    await bank.ledger.query(`alter system set ${setting} = '${to}'`);
    await bank.ledger.query('select pg_reload_conf()');
    await expect
      .poll(async () => (await bank.ledger.query(`show ${setting}`)).rows)
      .toEqual([{ [setting]: to }]);
    // The checkpointer tells the sessions whether to wait for a standby, and reads its settings before a checkpoint.
    for (let round = 0; round < 2; round++) await bank.ledger.query('checkpoint');
  };
  const decisions = sqlDecisions(bank.ledger);
  const decide = decisions.decide.bind(decisions);
  vi.spyOn(decisions, 'decide').mockImplementationOnce(async (...given) => {
    await set(value);
    return decide(...given);
  });
  const name = uniqueName();
  const participants = [bank.orders, bank.stock] as const;
  const errors: unknown[] = [];
  const manager = createTransactionManager({
    name,
    participants,
    decisions,
    onError: (one) => errors.push(one),
  });
  onTestFinished(async () => {
    await manager.close();
    await bank.close();
    await Promise.all([server.stop(), database.drop()]);
  });
  const outcome = manager
    .atomic(participants, (both) => transfer(both, 100))
    .catch((error: unknown) => error);
  const inDoubtAfterRecovery = async (): Promise<unknown> => {
    await manager.recover();
    return bank.inDoubt(name);
  };
  return { bank, set, outcome, errors, inDoubtAfterRecovery };
}

// No timeout of the server ends a commit's wait for its standby.
it('without the synchronous standby the outcome is unknown, and nobody commits before the decision does', async () => {
  const { bank, set, outcome, inDoubtAfterRecovery } = await changingBeforeDecision(
    'synchronous_standby_names',
    'away',
  );
  expect(await outcome).toBeInstanceOf(OutcomeUnknownError);
  expect(await bank.balances()).toEqual([500, 500]);
  await set('');
  await expect.poll(inDoubtAfterRecovery).toEqual([]);
  expect(await bank.balances()).toEqual([400, 600]);
});

// A read-only server would still take COMMIT PREPARED.
it('on a server that was made read-only nobody commits, because the decision cannot be stored', async () => {
  const { bank, set, outcome, errors, inDoubtAfterRecovery } = await changingBeforeDecision(
    'default_transaction_read_only',
    'on',
  );
  await expect.poll(() => String(errors)).toContain('read-only');
  expect(await bank.balances()).toEqual([500, 500]);
  await set('off');
  await outcome;
  await expect.poll(inDoubtAfterRecovery).toEqual([]);
  const [left, right] = await bank.balances();
  expect(left + right).toBe(1_000);
});
