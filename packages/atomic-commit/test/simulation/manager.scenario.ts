import {
  type Branch,
  createTransactionManager,
  type DecisionLog,
  type Outcome,
  type Participant,
  type TransactionManager,
} from '@quorate/atomic-commit';
import { errorCode, type Runtime, sleep } from '@quorate/runtime';
import { createVirtualRuntime, type VirtualRuntime } from '@quorate/runtime/virtual';
import type { Scenario } from '@quorate/simulator';
import { UnknownOutcomeError } from '@quorate/sql';
import { epochOf } from '../../src/core/names.js';
import { type BranchState, finishBranch, prepareBranch } from '../../src/core/two-phase.js';

/** A process that may die; whatever it waits for then never comes. */
interface Process {
  alive: boolean;
  manager: TransactionManager;
}

/**
 * The real transaction manager and its recovery, several processes of them, in virtual time. Participants and the decision log
 * are maps behind a network that delays calls, loses them or their answers, or falls silent. Processes die at any moment.
 */
class World {
  readonly runtime: VirtualRuntime;
  readonly branches = new Map<string, Map<string, BranchState>>();
  readonly #decisions = new Map<string, { readonly outcome: Outcome; complete: boolean }>();
  /** The answers that clients got, by transaction. */
  readonly told = new Map<string, Outcome>();
  readonly violations: string[] = [];
  /** The codes of the failures that no caller saw. */
  readonly reported = new Set<unknown>();
  faulty = true;

  constructor(seed: number) {
    this.runtime = createVirtualRuntime({ seed });
    for (const name of ['a', 'b', 'c']) this.branches.set(name, new Map());
  }

  /** The store of the decisions comes back empty, or as another deployment's, which is the same to us. */
  loseDecisions(): void {
    this.#decisions.clear();
  }

  start(): Process {
    const process: Process = { alive: true, manager: undefined as never };
    const runtime: Runtime = {
      ...this.runtime,
      setTimer: (delayMs, run) =>
        this.runtime.setTimer(delayMs, () => {
          if (process.alive) run();
        }),
    };
    const participants = [...this.branches.keys()].map((name) => this.#participant(process, name));
    process.manager = createTransactionManager({
      name: 'sim',
      participants,
      decisions: this.#log(process),
      runtime,
      recoverEveryMs: 500,
      abandonedAfterMs: 300,
      onError: (error) => this.reported.add(errorCode(error.cause)),
    });
    const work = async (): Promise<void> => {
      for (let left = 4; left > 0; left--) {
        let id = '';
        const chosen = participants.filter(() => this.runtime.random() < 0.8);
        if (chosen.length === 0) continue;
        const end = await process.manager
          .atomic(
            chosen,
            (_, context) => {
              id = context.id;
              return this.runtime.random() < 0.1 ? Promise.reject(new Error('refused')) : Promise.resolve();
            },
            { timeoutMs: 400, retries: 0 },
          )
          .then(() => 'commit' as const, errorCode);
        if (end === 'commit') this.told.set(id, 'commit');
        else if (!['OUTCOME_UNKNOWN', 'UNKNOWN_OUTCOME', 'HEURISTIC_OUTCOME'].includes(end ?? ''))
          this.told.set(id, 'abort');
      }
    };
    void work();
    return process;
  }

  /** Runs `act` at the other end of the network. */
  async #call<T>(process: Process, act: () => T): Promise<T> {
    const fail = (probability: number): boolean => this.faulty && this.runtime.random() < probability;
    const travel = async (): Promise<void> => {
      await sleep(this.runtime, this.runtime.random() * (fail(0.05) ? 1000 : 20));
      // A dead process hears nothing any more.
      if (!process.alive) await new Promise(() => undefined);
    };
    if (!process.alive) await new Promise(() => undefined);
    if (fail(0.02)) throw new Error('the request was lost');
    await sleep(this.runtime, this.runtime.random() * (fail(0.05) ? 1000 : 20));
    const result = act();
    await travel();
    if (fail(0.02)) throw new Error('the answer was lost');
    // The connection fell silent.
    if (fail(0.005)) await new Promise(() => undefined);
    return result;
  }

  #participant(process: Process, name: string): Participant {
    const branches = this.branches.get(name) ?? new Map<string, BranchState>();
    const finish = (id: string, outcome: Outcome): Promise<'done' | 'heuristic'> =>
      this.#call(process, () => {
        const { state, conflict } = finishBranch(branches.get(id), outcome);
        branches.set(id, state);
        return conflict ? 'heuristic' : 'done';
      });
    return {
      name,
      begin: async (id) => {
        await this.#call(process, () => {
          // An abort may have come first.
          if (!branches.has(id)) branches.set(id, 'working');
        });
        const branch: Branch<undefined> = {
          tx: undefined,
          hasChanges: () => Promise.resolve(true),
          prepare: () =>
            this.#call(process, () => {
              const { state, vote } = prepareBranch(branches.get(id));
              branches.set(id, state);
              if (vote === 'no') throw new Error('no');
              return undefined;
            }),
          commitAlone: () =>
            this.#call(process, () => {
              if (branches.get(id) !== 'working') throw new Error('it was rolled back');
              branches.set(id, 'committed');
            }).catch((error: unknown) => {
              throw new UnknownOutcomeError(error);
            }),
          finish: (outcome) => finish(id, outcome),
          leave: () => undefined,
        };
        return branch;
      },
      inDoubt: () =>
        this.#call(process, () =>
          [...branches].filter(([, state]) => state === 'prepared').map(([id]) => id),
        ),
      finish,
    };
  }

  #log(process: Process): DecisionLog {
    return {
      exclusive: false,
      decide: ({ id }, outcome) =>
        this.#call(process, () => {
          const stored = this.#decisions.get(id) ?? { outcome, complete: outcome === 'abort' };
          this.#decisions.set(id, stored);
          return stored.outcome;
        }),
      find: (id) => this.#call(process, () => this.#decisions.get(id)?.outcome),
      unfinished: (prefix) =>
        this.#call(process, () =>
          [...this.#decisions]
            .filter(([id, { complete }]) => !complete && id.startsWith(prefix))
            .map(([id]) => ({ id, receipts: {} })),
        ),
      openEpoch: ({ id }) =>
        this.#call(process, () => void this.#decisions.set(id, { outcome: 'commit', complete: false })),
      hasEpoch: (epoch) => this.#call(process, () => this.#decisions.has(epoch)),
      complete: (ids) =>
        this.#call(process, () => {
          for (const id of ids) {
            const found = this.#decisions.get(id);
            if (found === undefined) continue;
            found.complete = true;
            const waiting = [...this.branches.values()].some((branches) =>
              [...branches].some(
                ([one, state]) => state === 'prepared' && (one === id || epochOf(one) === id),
              ),
            );
            if (waiting) this.violations.push(`${id} was closed while somebody waits for it`);
          }
        }),
    };
  }
}

/** The answers that clients got, over all runs. */
export const told = { commit: 0, abort: 0 };

/** Returns what went wrong. */
async function run(seed: number, losesDecisions: boolean): Promise<string | undefined> {
  const world = new World(seed);
  const { runtime, violations } = world;
  const processes = [world.start(), world.start()];
  for (let deaths = 3; deaths > 0; deaths--) {
    await runtime.advance(runtime.random() * 700);
    const [victim] = processes.splice(Math.floor(runtime.random() * processes.length), 1);
    if (victim !== undefined) victim.alive = false;
    if (losesDecisions && deaths === 2) world.loseDecisions();
    processes.push(world.start());
  }
  await runtime.advance(3000);
  world.faulty = false;
  await runtime.advance(30_000);
  const all = [...world.branches.values()];
  for (const id of new Set(all.flatMap((branches) => [...branches.keys()]))) {
    const states = all.flatMap((branches) => branches.get(id) ?? []);
    // A branch that never voted is rolled back by its database when its process is gone.
    const committed = states.includes('committed');
    const answer = world.told.get(id);
    if (answer !== undefined) told[answer]++;
    // Only a log that lost its history may leave a branch prepared, and only with an error.
    const isRefused = losesDecisions && world.reported.has('FOREIGN_BRANCH');
    const wrong =
      (states.includes('prepared') && !isRefused) ||
      (committed && states.some((state) => state !== 'committed' && state !== 'prepared')) ||
      (answer === 'abort' && committed) ||
      (answer === 'commit' && (states.includes('aborted') || states.includes('working')));
    if (wrong) violations.push(`${id}: ${states.join(', ')}, and its client was told ${answer ?? 'nothing'}`);
  }
  for (const process of processes) process.alive = false;
  return violations[0];
}

export const scenarios: readonly Scenario[] = [false, true].map((losesDecisions) => ({
  name: losesDecisions ? 'atomic-commit-lost-decisions' : 'atomic-commit-manager',
  async run(simulation) {
    const found = await run(simulation.seed, losesDecisions);
    if (found !== undefined) simulation.fail('atomicity', found);
  },
}));
