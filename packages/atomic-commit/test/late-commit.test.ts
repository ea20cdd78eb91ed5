// The write of "commit" is held back. Meanwhile another process rolls one branch back, and the log is emptied.
import {
  createTransactionManager,
  type DecisionLog,
  type Outcome,
  type Participant,
} from '@quorate/atomic-commit';
import { deferred, errorCode } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { checkSeeds } from '@quorate/simulator';
import { UnknownOutcomeError } from '@quorate/sql';
import { expect, it } from 'vitest';
import { scenarios } from './simulation/manager.scenario.js';

function account(name: string) {
  const branch = { id: '', state: 'working' };
  const finish: Participant['finish'] = (_id, outcome) => {
    if (branch.state === 'abort' || branch.state === 'commit') return Promise.resolve('missing');
    branch.state = outcome;
    return Promise.resolve('done');
  };
  const participant: Participant = {
    name,
    finish,
    inDoubt: () => Promise.resolve(branch.state === 'prepared' ? [branch.id] : []),
    begin: (id) =>
      Promise.resolve({
        tx: undefined,
        hasChanges: () => Promise.resolve(true),
        prepare: () => Promise.resolve(void Object.assign(branch, { id, state: 'prepared' })),
        commitAlone: () => finish(id, 'commit').then(() => undefined),
        finish: (outcome) => finish(id, outcome),
        leave: () => undefined,
      }),
  };
  return { branch, participant };
}

function world({ lastResource = false } = {}) {
  const runtime = createVirtualRuntime();
  const [a, b] = [account('a'), account('b')];
  const rows = new Map<string, Outcome>();
  const network = deferred();
  const reports = new Set<unknown>();
  const decide: DecisionLog['decide'] = async ({ id }, outcome) => {
    if (outcome === 'commit') await network.promise;
    const stored = rows.get(id) ?? outcome;
    rows.set(id, stored);
    return stored;
  };
  const decisions: DecisionLog = {
    exclusive: false,
    decide,
    lastResource: lastResource ? { participant: 'b', decide: (_, one) => decide(one, 'commit') } : undefined,
    find: (id) => Promise.resolve(rows.get(id)),
    unfinished: (prefix) =>
      Promise.resolve(
        [...rows]
          .filter(([id, outcome]) => id.startsWith(prefix) && outcome === 'commit')
          .map(([id]) => ({ id, receipts: {} })),
      ),
    complete: () => Promise.resolve(),
    openEpoch: ({ id }) => Promise.resolve(void rows.set(id, 'commit')),
    hasEpoch: (epoch) => Promise.resolve(rows.has(epoch)),
  };
  const start = (participants: readonly Participant[], recoverEveryMs = 200) =>
    createTransactionManager({
      name: 'bank',
      participants,
      decisions,
      runtime,
      recoverEveryMs,
      abandonedAfterMs: 1_000,
      onError: ({ cause }) => reports.add(errorCode(cause)),
    });
  const both = [a.participant, b.participant];
  const coordinator = start(both, 3_600_000);
  const told = coordinator.atomic(both, () => Promise.resolve('committed'), { retries: 0 }).catch(errorCode);
  const states = () => [a.branch.state, b.branch.state];
  return { runtime, a, both, rows, network, reports, start, coordinator, told, states };
}

it.each([
  ['a coordinator that still waits', 3_000, false],
  ['the recovery of a coordinator that gave up', 30_000, false],
  ['the recovery of another process', 30_000, true],
])('a late commit in an emptied log is not followed by %s', async (_, lateMs, isOther) => {
  const { runtime, a, both, rows, network, reports, start, coordinator, told, states } = world();
  start([a.participant]);
  await runtime.advance(lateMs);
  expect(states()).toEqual(['abort', 'prepared']);
  const rightLog = new Map(rows);
  rows.clear();
  network.resolve();
  const manager = isOther ? start(both) : coordinator;
  await runtime.advance(3_000);
  expect((await manager.recover()).foreign).toMatchObject([{ participant: 'b' }]);
  expect([await told, ...states()]).toEqual(['OUTCOME_UNKNOWN', 'abort', 'prepared']);

  for (const [id, outcome] of rightLog) rows.set(id, outcome);
  await manager.recover();
  expect(states()).toEqual(['abort', 'abort']);
  expect(reports).toContain('FOREIGN_BRANCH');
  expect(reports).not.toContain('HEURISTIC_OUTCOME');
});

it('a last resource does not commit with a late decision in an emptied log', async () => {
  const { runtime, a, rows, network, start, told, states } = world({ lastResource: true });
  start([a.participant]);
  await runtime.advance(3_000);
  rows.clear();
  network.resolve();
  expect([await told, ...states()]).toEqual(['ABANDONED', 'abort', 'abort']);
});

it('a late commit in a log that is whole is followed', async () => {
  const { runtime, network, told, states } = world();
  await runtime.advance(3_000);
  network.resolve();
  expect([await told, ...states()]).toEqual(['committed', 'commit', 'commit']);
});

it.each(scenarios)('the seed with a late commit splits no transaction: $name', async (scenario) => {
  expect(await checkSeeds(scenario, { from: 393_413_668, count: 1 })).toHaveLength(1);
});

it('work whose outcome is unknown does not run again, also if its clean-up has failed', async () => {
  const { runtime, start } = world();
  const { participant } = account('c');
  const conflict = Object.assign(new Error('conflict'), { code: '40001' });
  let attempts = 0;
  const told = start([participant])
    .atomic([participant], () => {
      attempts++;
      return Promise.reject(new SuppressedError(new Error('clean-up'), new UnknownOutcomeError(conflict)));
    })
    .catch(errorCode);
  await runtime.advance(10_000);
  expect([await told, attempts]).toEqual(['UNKNOWN_OUTCOME', 1]);
});
