// The tests of state, replies, labels and tasks that each store must pass.
import { deferred } from '@quorate/runtime';
import {
  type Coordinator,
  defineSaga,
  defineTask,
  saga,
  sagaClient,
  type StatefulContext,
  taskClient,
} from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

export interface StateSite<Tx> {
  /** A coordinator that is not started, with long leases, and that closes after the test. */
  readonly open: () => Coordinator<Tx>;
  readonly transaction: (work: (tx: Tx) => Promise<unknown>) => Promise<unknown>;
  /** The number of rows or documents of all sagas. */
  readonly rows: () => Promise<number>;
}

const SOON = { timeout: 60_000 };

export function testStateAndTasks<Tx>({ open, transaction, rows }: StateSite<Tx>): void {
  it('a task begins with its transaction, shows the progress of its present attempt, and leaves nothing when it is pruned', async () => {
    const [mayReport, mayEnd] = [deferred(), deferred()];
    const task = defineTask('export', async (count: bigint, { attempt, setProgress }) => {
      if (attempt > 1) await mayReport.promise;
      setProgress({ attempt, count, text: '$🧾\0' });
      await mayEnd.promise;
      return new Date(5);
    });
    const [first, second, client] = [open(), open(), open()];
    for (const one of [first, second, client]) one.register(task);
    const tasks = taskClient(client, task);
    const begin = (tx: Tx) => tasks.begin({ id: 'it', input: 7n, labels: { customer: '1' }, tx });
    await expect(transaction((tx) => begin(tx).then(() => Promise.reject(new Error('no'))))).rejects.toThrow(
      'no',
    );
    expect([await tasks.read('it'), await rows()]).toEqual([undefined, 0]);
    for (const created of [true, false]) expect(await transaction(begin)).toEqual({ id: 'it', created });
    expect(await tasks.read('it')).toMatchObject({ status: 'waiting' });

    await first.start();
    await expect
      .poll(() => tasks.read('it'), SOON)
      .toMatchObject({ progress: { attempt: 1, count: 7n, text: '$🧾\0' } });
    await first.close({ drainMs: 0 });
    await second.start();
    await expect.poll(() => tasks.read('it'), SOON).toMatchObject({ status: 'running', progress: undefined });
    mayReport.resolve();
    for await (const { progress } of tasks.watch('it')) if (progress !== undefined) mayEnd.resolve();
    expect(await tasks.result('it')).toEqual(new Date(5));
    await expect.poll(() => client.prune({ olderThanMs: 0 }).then(rows), SOON).toBe(0);
  });

  it('concurrent requests and their repeats each get one reply, through the runs of a loop', async () => {
    const counter = defineSaga(
      'counter',
      async (s: StatefulContext<number, number, { next: (pad: string) => [number, string] }>, count) => {
        do {
          const { payload, reply } = await s.receive('next');
          s.setState(++count);
          reply([count, payload]);
        } while (count % 2 === 1);
        return count < 6 ? s.continueAs(count) : count;
      },
    );
    const worker = open();
    await worker.begin(worker.register(counter), { id: 'counter', input: 0 });
    await worker.start();
    const counters = sagaClient(open(), counter);
    const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
    const askAll = () =>
      Promise.all(
        keys.map((key) =>
          counters.request('counter', 'next', key.repeat(2_000), { dedupeKey: key, timeoutMs: 120_000 }),
        ),
      );
    const [replies, twins] = await Promise.all([askAll(), askAll()]);
    expect(replies.map(([count]) => count).sort()).toEqual([1, 2, 3, 4, 5, 6]);
    expect(replies.map(([, pad]) => pad[0])).toEqual(keys);
    expect([twins, await askAll()]).toEqual([replies, replies]);
    expect(await counters.read('counter')).toMatchObject({ status: 'completed', state: 6, result: 6 });
  });

  it('the next run gets a large backlog in its order, and then takes a new request', async () => {
    const loop = defineSaga('backlog', async (s, isFirst: boolean) => {
      if (isFirst) return s.continueAs(false);
      let seen = '';
      while (seen.length < 6) seen += String(await s.waitFor('item')).charAt(0);
      s.setState(seen);
      (await s.receive('seen')).reply(seen);
      return undefined;
    });
    const worker = open();
    await worker.begin(worker.register(loop), { id: 'backlog', input: true });
    for (const letter of 'abcdef') await worker.signal('backlog', 'item', `${letter}\n`.padEnd(200_000, '$'));
    await worker.start();
    const sagas = sagaClient(worker);
    await expect.poll(() => sagas.read('backlog'), SOON).toMatchObject({ state: 'abcdef' });
    expect(await sagas.request('backlog', 'seen', null, { timeoutMs: 120_000 })).toBe('abcdef');
  });

  it('finds sagas by their exact labels', async () => {
    const client = open();
    const order = client.register(saga('labelled').waitFor('go'));
    const values = ['zoe', 'Zoe', 'zoe ', "$z=o'e 🧾", 'x'.repeat(255)];
    const name = 'n'.repeat(64);
    for (const [at, value] of values.entries())
      await client.begin(order, {
        input: at,
        dedupeKey: value,
        labels: { [name]: value, odd: String(at % 2) },
      });
    await client.begin(order, { input: 9, dedupeKey: 'zoe', labels: { odd: '1' } });
    const found = async (labels: Record<string, string>) =>
      (await client.list({ labels })).map(({ input }) => input).sort();
    for (const [at, value] of values.entries()) expect(await found({ [name]: value })).toEqual([at]);
    expect(await found({ odd: '1' })).toEqual([1, 3]);
    expect(await found({ odd: '1', [name]: 'Zoe' })).toEqual([1]);
    expect(await found({ odd: '0', [name]: 'Zoe' })).toEqual([]);
  });
}
