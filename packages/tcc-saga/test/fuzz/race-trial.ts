// Plays one race: several workers and callers at once on one queue. They write what they see into a ledger for the oracle.
import {
  abortKind,
  describeError,
  errorCode,
  NonRetryableError,
  seededRandom,
  sleep,
} from '@quorate/runtime';
import { createVirtualRuntime, type VirtualRuntime } from '@quorate/runtime/virtual';
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import * as today from '@quorate/tcc-saga';
import type { Kit } from './earlier-releases.js';
import { Network, Process } from './race-network.js';
import {
  type Attempt,
  type Finding,
  isOwed,
  judge,
  type Ledger,
  MOST_DEATHS,
  type Request,
} from './race-oracle.js';
import { type Call, drawPlan, type Plan, type Work } from './race-plan.js';
import type { Server } from './race-servers.js';

interface Input extends Work {
  readonly ticket: number;
  readonly key: string;
}

interface Replica {
  readonly name: string;
  readonly process: Process;
  readonly db: SqlDatabase<Dialect> | today.MemoryStore;
  readonly coordinator: today.Coordinator;
  readonly tasks: today.TaskClient<Input>;
}

export interface RaceResult {
  /** The rules that were broken. */
  readonly broken: readonly string[];
  /** All that has happened to the id of the first finding; empty without a finding. */
  readonly story: string;
  readonly attempts: number;
  readonly statements: number;
  /** The statements that carried both an end and a claim. */
  readonly refills: number;
}

const ROLLBACK = new Error('the caller has changed its mind');
/** A task whose key was full may stay away for a minute. */
const STALLED_MS = 100_000;
const LONGEST_MS = 900_000;

/** Without a server, it plays in memory. `kit` is the code under test. */
export async function playRace(
  seed: number,
  server: Server | undefined,
  kit: Kit = today,
): Promise<RaceResult> {
  await server?.deleteTasks();
  const race = new Race(seed, server, kit);
  await race.network.run(race.play());
  const findings = judge(race.ledger);
  return {
    broken: [...new Set(findings.map(({ rule }) => rule))],
    story: findings.length === 0 ? '' : `race ${String(seed)}: ${storyOf(race.ledger, findings)}`,
    attempts: race.ledger.attempts.length,
    statements: race.network.statements,
    refills: race.network.refills,
  };
}

function storyOf(
  { setup, requests, attempts, incidents, reports, tasks }: Ledger,
  findings: readonly Finding[],
): string {
  const { id = '' } = findings[0] ?? {};
  const events = [...[...requests, ...attempts].filter((one) => one.id === id), ...incidents, ...reports]
    .sort((a, b) => a.fromMs - b.fromMs)
    .map(({ fromMs, ...rest }) => ({ fromMs, ...rest, id: undefined }));
  return [setup, ...events, { end: tasks.get(id) ?? 'no task' }, ...findings.slice(0, 5)]
    .map((line) => JSON.stringify(line).replaceAll('"', ''))
    .join('\n  ');
}

class Race {
  readonly network: Network;
  readonly ledger: Ledger;
  readonly #kit: Kit;
  readonly #plan: Plan;
  readonly #clock: VirtualRuntime;
  readonly #random: () => number;
  readonly #declared: today.TaskDeclaration<Input>;
  readonly #web: Replica;
  readonly #workers: Replica[] = [];
  readonly #processes: Process[] = [];
  readonly #hasTransactions: boolean;
  #isOver = false;

  constructor(seed: number, server: Server | undefined, kit: Kit) {
    const hasOneLock = server === undefined || server.dialect === 'sqlite';
    const { setup } = (this.#plan = drawPlan(seed, !hasOneLock));
    const { leaseMs, lateShare, limit } = setup;
    const random = (this.#random = seededRandom(-seed));
    this.#kit = kit;
    this.#hasTransactions = server !== undefined;
    this.#clock = createVirtualRuntime({ seed });
    // No delay is long enough to cost a lease.
    this.network = new Network(this.#clock, server, (isInTransaction) => {
      if (random() >= lateShare || (isInTransaction && hasOneLock)) return 0;
      return Math.floor((random() ** 2 * leaseMs) / (isInTransaction ? 200 : 15));
    });
    this.ledger = {
      setup,
      hasOneLock,
      requests: [],
      attempts: [],
      incidents: [],
      reports: [],
      tasks: new Map(),
    };
    this.#declared = kit.declareTask<Input>(`race${String(seed)}`, {
      ...(limit?.option === 'limit' && {
        limit: limit.isKeyed ? { perKey: limit.most, key: ({ key }) => key } : { total: limit.most },
      }),
    });
    this.#web = this.#open('web');
  }

  async play(): Promise<void> {
    try {
      while (this.#workers.length < this.#plan.setup.workers) this.#startWorker();
      await Promise.all([
        this.#deploy(),
        ...this.#plan.stories.map((calls, at) => this.#tell(`id${String(at)}`, calls)),
      ]);
      await this.#untilNothingIsOwed();
    } finally {
      this.#isOver = true;
      for (const process of this.#processes) process.kill();
    }
  }

  #nowMs(): number {
    return Math.floor(this.#clock.monotonic());
  }

  #oneOf<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.#random() * choices.length)] as T;
  }

  #open(role: 'web' | 'worker'): Replica {
    const [kit, { leaseMs, limit, hasHooks, theme }, process] = [
      this.#kit,
      this.#plan.setup,
      new Process(this.#clock),
    ];
    const [name, db] = [`${role}${String(this.#processes.push(process))}`, this.network.databaseOf(process)];
    const hook = (): undefined => undefined;
    const task = kit.defineTask(this.#declared, (input, context) => this.#attempt(replica, input, context), {
      localConcurrency: this.#oneOf(theme === 'backlog' ? [1, 2, 4] : [2, 64, 64]),
      ...(hasHooks && { onCompleted: hook, onFailed: hook, onCompensated: hook }),
      ...(limit?.option === 'concurrency' && {
        concurrency: limit.isKeyed ? { limit: limit.most, key: ({ input }) => input.key } : limit.most,
      }),
    });
    const coordinator = kit.createCoordinator({
      db,
      leaseMs,
      // A part of this deadline runs in real time.
      timeoutMs: 120_000,
      runtime: process.runtime,
      definitions: role === 'web' ? [] : [task],
      onError: (error) => {
        const text = describeError(error);
        if (!process.death.aborted && !text.includes('<planned>'))
          this.ledger.reports.push({ worker: name, fromMs: this.#nowMs(), text });
      },
    });
    const replica: Replica = {
      name,
      process,
      db,
      coordinator,
      tasks: kit.taskClient(coordinator, this.#declared),
    };
    return replica;
  }

  #startWorker(): void {
    if (this.#isOver) return;
    const worker = this.#open('worker');
    this.#workers.push(worker);
    void worker.coordinator.start();
  }

  #kill({ name, process }: Replica, what: 'killed' | 'closed', fromMs = this.#nowMs()): void {
    process.kill();
    const toMs = this.#nowMs();
    this.ledger.incidents.push({ worker: name, what, fromMs, toMs });
    for (const attempt of this.ledger.attempts)
      if (attempt.worker === name) attempt.toMs = Math.min(attempt.toMs, toMs);
  }

  async #deploy(): Promise<void> {
    for (const { afterMs, drainMs } of this.#plan.deployments) {
      await sleep(this.#clock, afterMs);
      const [old, fromMs] = [
        this.#oneOf(this.#workers.filter(({ process }) => !process.death.aborted)),
        this.#nowMs(),
      ];
      this.#startWorker();
      if (drainMs !== 'kill') await old.coordinator.close({ drainMs });
      this.#kill(old, drainMs === 'kill' ? 'killed' : 'closed', fromMs);
    }
  }

  async #tell(id: string, calls: readonly Call[]): Promise<void> {
    const sent: Promise<void>[] = [];
    for (const call of calls) {
      if (call.waits === true) await sent.at(-1);
      await sleep(this.#clock, call.afterMs);
      sent.push(this.#request(id, call));
    }
    await Promise.all(sent);
  }

  /** Workers make calls too, but only where they live to see the answer. */
  async #request(id: string, call: Call): Promise<void> {
    const { requests, setup } = this.ledger;
    const { db, tasks } = this.#oneOf([this.#web, ...(setup.theme.endsWith('edits') ? this.#workers : [])]);
    const request: Request = {
      id,
      ticket: requests.length,
      call,
      fromMs: this.#nowMs(),
      toMs: Infinity,
      tookEffect: false,
    };
    requests.push(request);
    const inTransaction = async (tx: SqlTransaction<Dialect>): Promise<boolean> => {
      const tookEffect = await this.#send(tasks, request, { tx });
      await sleep(this.#clock, call.openMs ?? 0);
      if (call.rollsBack === true) throw ROLLBACK;
      return tookEffect;
    };
    try {
      request.tookEffect = await (call.openMs !== undefined && this.#hasTransactions
        ? (db as SqlDatabase<Dialect>).transaction(inTransaction)
        : this.#send(tasks, request, {}));
    } catch (error) {
      const isTooLate = call.type === 'cancel' && errorCode(error) === 'SAGA_NOT_FOUND';
      if (error !== ROLLBACK && !isTooLate) request.error = describeError(error);
    }
    request.toMs = this.#nowMs();
  }

  /** Returns whether the call has changed something. */
  async #send(
    tasks: Replica['tasks'],
    { id, ticket, call }: Request,
    within: { tx?: SqlTransaction<Dialect> },
  ): Promise<boolean> {
    const { type, work, delayMs, usesDate } = call;
    if (type === 'cancel') return tasks.cancel(id, within).then(() => true);
    if (type === 'remove') return (await tasks.remove(id, within)) === 'removed';
    if (type === 'retry') return (await tasks.retry(id, within)) === 'retried';
    if (type === 'delete') return (await tasks.delete({ ids: [id] }, within)) > 0;
    const { created } = await tasks.begin({
      id,
      input: { ...work, ticket, key: this.#oneOf(['a', 'a', 'b']) },
      ...(usesDate === true ? { runAt: new Date(this.#clock.now() + delayMs) } : { delayMs }),
      ...{ begin: {}, once: { onceForMs: 0 }, replace: { replace: true } }[type],
      ...within,
    });
    return created;
  }

  /** The task's function. It notes an abort, but does not stop for it. */
  async #attempt(worker: Replica, input: Input, { id, signal }: today.TaskContext): Promise<void> {
    const [{ name, process }, { ticket, key, does, lastsMs, postponesMs }] = [worker, input];
    // The promise callbacks of a real process would not have come so far.
    if (process.death.aborted || process.isBlocked) await sleep(process.runtime, 0);
    const { attempts, incidents } = this.ledger;
    const [isFirst, fromMs] = [!attempts.some((one) => one.ticket === ticket), this.#nowMs()];
    const attempt: Attempt = { id, ticket, key, worker: name, fromMs, toMs: Infinity };
    attempts.push(attempt);
    signal.addEventListener('abort', () => {
      if (attempt.toMs === Infinity && !this.#isOver)
        attempt.abort = { kind: abortKind(signal), atMs: this.#nowMs() };
    });

    if (isFirst && postponesMs !== undefined)
      await this.#request(id, {
        type: 'replace',
        work: { does: 'returns', lastsMs },
        delayMs: postponesMs,
        afterMs: 0,
      });
    if (isFirst && does === 'blocks') {
      process.block(lastsMs);
      incidents.push({ worker: name, what: 'blocked', fromMs, toMs: fromMs + lastsMs });
    }
    await sleep(process.runtime, lastsMs);
    if (input.endsWithOthers === true) await sleep(process.runtime, 1_003 - (this.#nowMs() % 1_000));

    [attempt.toMs, attempt.outcome] = [this.#nowMs(), outcomeOf(does, isFirst)];
    if (attempt.outcome === 'threw') throw new Error('<planned>');
    if (attempt.outcome === 'gave up') throw new NonRetryableError('<planned>');
    if (attempt.outcome !== 'killed') return;
    this.#kill(worker, 'killed');
    this.#clock.setTimer(this.#random() * this.#plan.setup.leaseMs, () => this.#startWorker());
    await sleep(process.runtime, 0);
  }

  /** Reads the tasks until all have ended or wait for tomorrow, twice in a row, or until that is hopeless. */
  async #untilNothingIsOwed(): Promise<void> {
    const { requests, attempts, tasks, setup } = this.ledger;
    for (let calmReads = 0; calmReads < 2;) {
      await sleep(this.#clock, setup.leaseMs / 3);
      const askedMs = this.#nowMs();
      tasks.clear();
      for (const { id, status, input } of await this.#web.tasks.list())
        tasks.set(id, { status, ticket: input.ticket });
      const quietMs = askedMs - Math.max(...[...requests, ...attempts].map(({ toMs }) => toMs));
      const deaths = attempts.filter(({ outcome }) => outcome === 'killed').length;
      if (quietMs > STALLED_MS || askedMs > LONGEST_MS || deaths > MOST_DEATHS + 2) return;
      calmReads =
        quietMs > 0 && ![...tasks.values()].some((task) => isOwed(this.ledger, task)) ? calmReads + 1 : 0;
    }
  }
}

function outcomeOf(does: Work['does'], isFirst: boolean): Attempt['outcome'] {
  if (does === 'gives up' || (isFirst && does === 'gives up, then kills')) return 'gave up';
  if (does.endsWith('kills')) return 'killed';
  return isFirst && does === 'throws' ? 'threw' : 'returned';
}
