// Random calls on a queue of tasks from a web process, alone, in transactions that commit or roll back, and beside two workers.
// Each answer, each run and each call of the hook must be what the oracle says.
import { deepStrictEqual } from 'node:assert';
import { NonRetryableError } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { type Coordinator, declareTask, defineTask, taskClient } from '@quorate/tcc-saga';
import { type Input, QueueOracle, type Wish } from './queue-oracle.js';

export interface QueueSite<Tx> {
  /** A coordinator that is not started. */
  readonly open: () => Coordinator<Tx>;
  /** Left out for a store without transactions. */
  readonly transaction?: (work: (tx: Tx) => Promise<unknown>) => Promise<unknown>;
}

const HOUR_MS = 3_600_000;
const ROLLBACK = new Error('the caller has changed its mind');
const CALLS = [
  'begin',
  'begin',
  'beginMany',
  'beginMany',
  'remove',
  'retry',
  'retry',
  'clear',
  'pause',
  'resume',
  'resume',
] as const;

/** What went wrong with this seed; undefined if nothing did. */
export async function queueFaultOf<Tx>(
  seed: number,
  site: QueueSite<Tx>,
  turns = 30,
): Promise<string | undefined> {
  const dice = createVirtualRuntime({ seed });
  const oneOf = <const T>(choices: readonly T[]): T =>
    choices[Math.floor(dice.random() * choices.length)] as T;
  const name = `queue${String(seed)}`;
  const someId = (): string => `${name}-${oneOf(['a', 'b', 'c', 'D', '$é'])}`;
  const limit = oneOf([undefined, undefined, { total: 1 }]);
  const declared = declareTask<Input, number>(name, { ...(limit && { limit }) });
  const oracle = new QueueOracle();
  const [story, runs, hooked]: [string[], { id: string; ticket: number }[], string[]] = [[], [], []];
  const counts = new Map<number, number>();
  let tickets = 0;

  function deploy(): Coordinator<Tx> {
    const worker = site.open();
    const run = ({ ticket, failures }: Input, { id }: { id: string }): number => {
      runs.push({ id, ticket });
      counts.set(ticket, (counts.get(ticket) ?? 0) + 1);
      if ((counts.get(ticket) ?? 0) <= failures) throw new NonRetryableError(`ticket ${String(ticket)}`);
      return ticket;
    };
    worker.register(
      defineTask(declared, run, {
        localConcurrency: 1,
        onFailed: (_, { id, input, error }) =>
          hooked.push(`${id} ${String(input.ticket)} ${/\d+$/.exec(error)?.[0] ?? error}`),
      }),
    );
    return worker;
  }
  const [web, workers] = [site.open(), [deploy(), deploy()]];
  const tasks = taskClient(web, declared);

  function wish(): Wish {
    const id = oneOf([undefined, someId(), someId()]);
    return {
      input: { ticket: ++tickets, failures: oneOf([0, 1, 2]) },
      ...(id && { id, ...oneOf([{}, { onceForMs: 0 }, { onceForMs: 0 }, { onceForMs: HOUR_MS }]) }),
      ...oneOf([{}, { priority: 'high' }, { priority: 'normal' }, { priority: 'low' }]),
      ...oneOf([{}, {}, {}, {}, { delayMs: HOUR_MS }]),
      ...oneOf([{}, { labels: { customer: oneOf(['1', '2']) } }]),
    };
  }

  /** Draws a call. A transaction may run again, so the oracle learns of the call only when it is made. */
  function call(): (options: { tx?: Tx }) => Promise<void> {
    const [kind, id] = [oneOf(CALLS), someId()];
    const wishes = Array.from({ length: kind === 'begin' ? 1 : oneOf([0, 3, 6]) }, wish);
    story.push(`${kind} ${kind.startsWith('begin') ? JSON.stringify(wishes) : id}`);
    return async (options) => {
      if (kind === 'remove' || kind === 'retry')
        deepStrictEqual(await tasks[kind](id, options), oracle[kind](id));
      else if (kind === 'clear') deepStrictEqual(await tasks.clear(options), oracle.clear());
      else if (kind === 'pause' || kind === 'resume')
        await tasks[kind](options).then(() => (oracle.isPaused = kind === 'pause'));
      else {
        const answers = await (kind === 'begin'
          ? Promise.all(wishes.map((one) => tasks.begin({ ...one, ...options })))
          : tasks.beginMany(wishes, options));
        const ids = wishes.map((one, at) => one.id ?? answers[at]?.id ?? '');
        deepStrictEqual(
          answers,
          wishes.map((one, at) => ({ id: ids[at], created: oracle.begin(ids[at] ?? '', one) })),
        );
      }
    };
  }

  async function inTransaction(transaction: NonNullable<QueueSite<Tx>['transaction']>): Promise<void> {
    const [takeBack, commits, calls] = [oracle.savepoint(), oneOf([true, false]), [call(), call()]];
    story.push(`these two ${commits ? 'commit' : 'roll back'}`);
    await transaction(async (tx) => {
      for (const one of calls) await one({ tx });
      if (!commits) throw ROLLBACK;
    }).catch((error: unknown) => {
      if (error !== ROLLBACK) throw error;
      takeBack();
    });
  }

  /** The runs since the last check must be those of these ids, once each. */
  function checkRuns(ids: readonly string[]): void {
    const due = ids.map((id) => ({ id, ...oracle.run(id) }));
    const texts = (all: typeof runs): string[] =>
      all.map(({ id, ticket }) => `${id} ${String(ticket)}`).sort();
    deepStrictEqual(texts(runs.splice(0)), texts(due));
    const failed = due
      .filter(({ hasFailed }) => hasFailed)
      .map(({ id, ticket }) => [id, ticket, ticket].join(' '));
    deepStrictEqual([...new Set(hooked.splice(0))].sort(), failed.sort());
  }

  async function work(): Promise<void> {
    const due = oracle.due();
    await oneOf(workers).drain();
    const ranks = runs.map(({ id }) => due.get(id) ?? -1);
    deepStrictEqual(
      ranks,
      ranks.toSorted((a, b) => a - b),
    );
    checkRuns([...due.keys()]);
  }

  /** Each task is removed or runs. */
  async function removeBesideWorkers(): Promise<void> {
    const due = [...oracle.due().keys()];
    const working = Promise.all(workers.map((worker) => worker.drain()));
    const removed = new Set<string>();
    for (const id of due) if ((await tasks.remove(id)) === 'removed') removed.add(id);
    await working;
    // A worker passes over a task while a removal has locked it.
    await oneOf(workers).drain();
    for (const id of removed) oracle.remove(id);
    checkRuns(due.filter((id) => !removed.has(id)));
  }

  /** Of several calls that want the same ended task again, one gets it. */
  async function competeForId(): Promise<void> {
    const [id, next] = [someId(), { ...wish(), onceForMs: 0 }];
    const retry = async (): Promise<boolean> => (await tasks.retry(id)) === 'retried';
    const begin = async (): Promise<boolean> => (await tasks.begin({ ...next, id })).created;
    const status = oracle.jobs.get(id)?.status;
    const [first, second, ...begun] = await Promise.all([retry(), retry(), begin(), begin()]);
    deepStrictEqual([first, second, ...begun].filter(Boolean).length, status === 'waiting' ? 0 : 1);
    if (first || second) deepStrictEqual(oracle.retry(id), 'retried');
    else oracle.begin(id, next);
  }

  async function checkLists(
    status?: 'waiting' | 'completed' | 'failed' | 'running' | 'cancelled',
    customer?: string,
  ): Promise<void> {
    const listed = await tasks.list({ status, limit: 1_000, ...(customer && { labels: { customer } }) });
    deepStrictEqual(
      listed.map((one) => `${one.id} ${one.status} ${String(one.input.ticket)}`).sort(),
      oracle.list(status, customer),
    );
    deepStrictEqual(await tasks.isPaused(), oracle.isPaused);
    const { counts: all = {} } = (await web.queues()).find((row) => row.name === name) ?? {};
    const { ready = 0, scheduled = 0, blocked = 0, paused = 0, failed = 0 } = all as Record<string, number>;
    deepStrictEqual(
      [ready + scheduled + blocked + paused, failed],
      [oracle.list('waiting').length, oracle.list('failed').length],
    );
  }

  try {
    for (let turn = 0; turn < turns; turn++) {
      const action = oneOf([
        'call',
        'call',
        'call',
        'transaction',
        'transaction',
        'work',
        'work',
        'race',
        'compete',
        'deploy',
        'list',
      ]);
      story.push(action);
      if (action === 'transaction' && site.transaction !== undefined) await inTransaction(site.transaction);
      else if (action === 'work') await work();
      else if (action === 'race') await removeBesideWorkers();
      else if (action === 'compete') await competeForId();
      else if (action === 'deploy') await workers.splice(0, 1, deploy())[0]?.close();
      else if (action === 'list')
        await checkLists(
          oneOf(['waiting', 'completed', 'failed', 'running', 'cancelled']),
          oneOf([undefined, '1']),
        );
      else await call()({});
    }
    await tasks.resume().then(() => (oracle.isPaused = false));
    await work();
    await checkLists();
    return undefined;
  } catch (error) {
    return [
      `seed ${String(seed)} of queues, with the limit ${JSON.stringify(limit)}`,
      ...story,
      String(error),
    ].join('\n');
  } finally {
    await Promise.all([web, ...workers].map((one) => one.close()));
  }
}
