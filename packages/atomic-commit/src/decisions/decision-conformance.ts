/** The checks of a decision log whose store comes back empty, older or as somebody else's. They run a real manager on it. */

import { strict as assert } from 'node:assert';
import {
  type BranchEnd,
  createTransactionManager,
  type DecisionLog,
  type Outcome,
  type Participant,
  type TransactionManager,
} from '@quorate/atomic-commit';
import { errorCode, optionNames, systemRuntime } from '@quorate/runtime';

/** The decision log that {@link decisionConformance} checks. */
export interface DecisionConformanceOptions {
  /** The name under which the checks are shown. */
  readonly name: string;
  /** Gives a log that holds nothing. The one that it gave before is not used any more, so it may empty the same store. */
  readonly emptyLog: () => Promise<DecisionLog>;
  /** Those of `node:test`, Vitest, Jest and Mocha fit. */
  readonly runner: {
    describe(name: string, define: () => void): void;
    it(name: string, run: () => Promise<void>): void;
  };
}

type BranchState = 'prepared' | Outcome;
type Write = (log: DecisionLog) => Promise<unknown>;

/** A little longer than an epoch lasts. */
const NEXT_EPOCH_MS = 1100;

/** A participant in memory whose branches cannot be ended while it is `away`. */
class Account implements Participant<undefined> {
  readonly branches = new Map<string, BranchState>();
  away = false;

  constructor(readonly name: string) {}

  begin(id: string): ReturnType<Participant<undefined>['begin']> {
    return Promise.resolve({
      tx: undefined,
      hasChanges: () => Promise.resolve(true),
      prepare: () => Promise.resolve(void this.branches.set(id, 'prepared')),
      commitAlone: () => Promise.reject(new Error('both accounts have changes')),
      finish: (outcome) => this.finish(id, outcome),
      leave: () => undefined,
    });
  }

  inDoubt(): Promise<readonly string[]> {
    if (this.away) return Promise.reject(new Error('away'));
    return Promise.resolve([...this.branches].filter(([, state]) => state === 'prepared').map(([id]) => id));
  }

  finish(id: string, outcome: Outcome): Promise<BranchEnd> {
    if (this.away) return Promise.reject(new Error('away'));
    if (this.branches.get(id) !== 'prepared') return Promise.resolve('missing');
    this.branches.set(id, outcome);
    return Promise.resolve('done');
  }
}

/** Two accounts, and a store that can be replaced under running managers. */
class Scene implements AsyncDisposable {
  readonly accounts = [new Account('left'), new Account('right')] as const;
  /** Everything that was written. A beginning of it, written again, is a backup. */
  readonly writes: Write[] = [];
  readonly told: unknown[] = [];
  readonly #managers: TransactionManager[] = [];
  #aheadMs = 0;
  #log: Promise<DecisionLog>;

  constructor(private readonly emptyLog: () => Promise<DecisionLog>) {
    this.#log = emptyLog();
  }

  /** Replaces the store by one that has only had `writes`. */
  async restore(writes: readonly Write[]): Promise<void> {
    this.#log = this.emptyLog().then(async (log) => {
      for (const write of writes) await write(log);
      return log;
    });
    await this.#log;
  }

  /** Starts a process. It recovers at its start, and then only when it is asked to. */
  async start(): Promise<TransactionManager> {
    const manager = createTransactionManager({
      name: 'kit',
      participants: this.accounts,
      decisions: await this.#switchable(),
      recoverEveryMs: 3_600_000,
      abandonedAfterMs: 0,
      storeTimeoutMs: 600_000,
      runtime: { ...systemRuntime, monotonic: () => systemRuntime.monotonic() + this.#aheadMs },
      onError: (error) => this.told.push(errorCode(error.cause)),
    });
    this.#managers.push(manager);
    await manager.recover();
    return manager;
  }

  /** Commits a transaction in an epoch of its own, and returns its name. */
  transfer(manager: TransactionManager): Promise<string> {
    this.#aheadMs += NEXT_EPOCH_MS;
    return manager.atomic(this.accounts, (_, { id }) => Promise.resolve(id), { timeoutMs: 600_000 });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#managers.map((manager) => manager.close()));
  }

  async #switchable(): Promise<DecisionLog> {
    const write = async <T>(run: (log: DecisionLog) => Promise<T>): Promise<T> => {
      this.writes.push(run);
      return run(await this.#log);
    };
    const first = await this.#log;
    assert.ok('openEpoch' in first && 'hasEpoch' in first, 'the log must implement openEpoch and hasEpoch');
    return {
      exclusive: false,
      announce: (id) => write(async (log) => log.announce?.(id)),
      decide: (decision, outcome) => write((log) => log.decide(decision, outcome)),
      complete: (ids) => write((log) => log.complete(ids)),
      openEpoch: (epoch) => write(async (log) => log.openEpoch?.(epoch)),
      find: async (id) => (await this.#log).find(id),
      unfinished: async (prefix) => (await this.#log).unfinished(prefix),
      hasEpoch: async (epoch, id) => (await (await this.#log).hasEpoch?.(epoch, id)) === true,
    };
  }
}

/** The writes that the store has after each fault, given those of a backup. */
const FAULTS: Readonly<Record<string, (backup: readonly Write[]) => readonly Write[]>> = {
  emptied: () => [],
  'set back to a backup': (backup) => backup,
  "swapped for a stranger's": () => [
    async (log) => log.openEpoch?.({ id: `quorate-epoch/kit/x${'0'.repeat(21)}`, receipts: { other: '' } }),
    (log) => log.decide({ id: `quorate/kit/x${'0'.repeat(21)}-0`, receipts: { other: '' } }, 'commit'),
  ],
};

/** Registers the checks that every `DecisionLog` must pass when its store loses its history. */
export function decisionConformance(options: DecisionConformanceOptions): void {
  const { name, emptyLog, runner } = optionNames('decisionConformance', options, {
    name: true,
    emptyLog: true,
    runner: true,
  });
  runner.describe(`${name}: conformance of a decision log`, () => {
    for (const [fault, writesAfter] of Object.entries(FAULTS)) {
      for (const moment of ['is down', 'runs'] as const) {
        runner.it(
          `rolls back no half of a commit when it is ${fault} while the manager ${moment}`,
          async () => {
            await using scene = new Scene(emptyLog);
            await checkLoss(scene, writesAfter, moment === 'runs');
          },
        );
      }
    }
    runner.it(
      'gets a commit again from its coordinator, after a failover of the log and a participant',
      async () => {
        await using scene = new Scene(emptyLog);
        await checkFailOver(scene);
      },
    );
    runner.it(
      'lets recovery roll back an undecided branch, with or without an epoch in its name',
      async () => {
        await using scene = new Scene(emptyLog);
        const [left] = scene.accounts;
        const manager = await scene.start();
        const ids = [`${await scene.transfer(manager)}z`, 'quorate/kit/0123456789abcdef-0'];
        for (const id of ids) left.branches.set(id, 'prepared');
        await manager.recover();
        assert.deepEqual(
          ids.map((id) => left.branches.get(id)),
          ['abort', 'abort'],
        );
      },
    );
  });
}

/** A transaction commits at one account and stays prepared at the other. Then the store loses the decision. */
async function checkLoss(
  scene: Scene,
  writesAfter: (backup: readonly Write[]) => readonly Write[],
  isRunning: boolean,
): Promise<void> {
  const [left, right] = scene.accounts;
  const coordinator = await scene.start();
  const running = isRunning ? await scene.start() : undefined;
  await scene.transfer(coordinator);
  const backup = [...scene.writes];
  right.away = true;
  const id = await scene.transfer(coordinator);
  assert.deepEqual([left.branches.get(id), right.branches.get(id)], ['commit', 'prepared']);
  await coordinator.close();
  const whole = [...scene.writes];

  await scene.restore(writesAfter(backup));
  right.away = false;
  const survivor = running ?? (await scene.start());
  const { foreign } = await survivor.recover();
  assert.deepEqual(foreign, [{ id, participant: right.name }]);
  assert.equal(right.branches.get(id), 'prepared', 'no decision must not mean abort in this log');
  assert.ok(scene.told.includes('FOREIGN_BRANCH'));
  assert.equal(survivor.health().status, 'degraded');
  assert.equal(
    right.branches.get(await scene.transfer(survivor)),
    'commit',
    'new transactions must continue',
  );

  await scene.restore(whole);
  await survivor.recover();
  assert.equal(right.branches.get(id), 'commit', 'the right log must finish the transaction');
}

/** A transaction commits everywhere. Then the server of the log and of one account goes back to just before the decision. */
async function checkFailOver(scene: Scene): Promise<void> {
  const [left] = scene.accounts;
  const coordinator = await scene.start();
  const id = await scene.transfer(coordinator);
  const beforeDecision = scene.writes.slice(0, -1);
  // This completes the record, so that the coordinator has no more use for it.
  await coordinator.recover();
  await scene.restore(beforeDecision);
  left.branches.set(id, 'prepared');
  await coordinator.recover();
  assert.equal(left.branches.get(id), 'commit');
  assert.equal(await coordinator.outcome(id), 'commit');
  assert.deepEqual(scene.told, ['DECISION_LOST']);
}
