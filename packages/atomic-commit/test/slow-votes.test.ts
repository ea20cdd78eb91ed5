import { createTransactionManager, type Participant } from '@quorate/atomic-commit';
import { logDecisions } from '@quorate/atomic-commit/durable-log';
import { createMemoryLog } from '@quorate/durable-log';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

/** A participant with one branch, which runs `onVote` before it votes. */
function account(name: string, onVote?: () => Promise<void>) {
  const branch = { id: '', state: 'working' };
  const finish: Participant['finish'] = (_id, outcome) => {
    if (branch.state !== 'prepared') return Promise.resolve('missing');
    branch.state = outcome;
    return Promise.resolve('done');
  };
  const participant: Participant<undefined> = {
    name,
    finish,
    inDoubt: () => Promise.resolve(branch.state === 'prepared' ? [branch.id] : []),
    begin: (id) =>
      Promise.resolve({
        tx: undefined,
        hasChanges: () => Promise.resolve(true),
        async prepare() {
          await onVote?.();
          Object.assign(branch, { id, state: 'prepared' });
          return undefined;
        },
        commitAlone: () => Promise.reject(new Error('both have changes')),
        finish: (outcome) => finish(id, outcome),
        leave: () => undefined,
      }),
  };
  return { branch, participant };
}

it.each([
  ['commit if every branch is still prepared', false, 'commit', 'done'],
  ['abort if a branch was rolled back on a decision that the log has lost', true, 'abort', 'ABANDONED'],
])('slow votes %s', async (_, isRolledBack, state, result) => {
  const runtime = createVirtualRuntime();
  const quick = account('quick');
  const slow = account('slow', async () => {
    await runtime.advance(11_000);
    if (isRolledBack) await quick.participant.finish(quick.branch.id, 'abort');
  });
  const participants = [quick.participant, slow.participant];
  const decisions = logDecisions(createMemoryLog());
  await using manager = createTransactionManager({ name: 'bank', participants, decisions, runtime });
  const ended = await manager
    .atomic(participants, () => Promise.resolve('done'), { timeoutMs: 60_000 })
    .catch((error: unknown) => (error as { code: string }).code);
  expect([ended, quick.branch.state, slow.branch.state]).toEqual([result, state, state]);
});
