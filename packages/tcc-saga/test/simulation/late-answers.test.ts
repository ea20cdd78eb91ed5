// A worker learns something when the task that it concerns has moved on, or has passed its id to another.
import { errorCode, sleep } from '@quorate/runtime';
import { type AnyDefinition, defineTask, taskClient } from '@quorate/tcc-saga';
import { describe, expect, it } from 'vitest';
import { blockingRuntime } from './blocking-runtime.js';
import { fleet, hang } from './support.js';

const DAY_MS = 86_400_000;

/** A fleet with one worker, whose statements of a kind can arrive late, or be answered late. */
function stage(definition: AnyDefinition) {
  const world = fleet(definition);
  const process = blockingRuntime(world.runtime);
  const [arrivalMs, answerMs] = [new Map<string, number>(), new Map<string, number>()];
  const db = world.store.behind(async (what, access) => {
    await sleep(process, arrivalMs.get(what) ?? 1);
    const answer = await access();
    await sleep(process, answerMs.get(what) ?? 1);
    return answer;
  });
  const codes = () => world.errors.flatMap(({ cause }) => errorCode(cause) ?? []);
  return { ...world, process, arrivalMs, answerMs, codes, worker: world.start({ db, runtime: process }) };
}

describe('a task that has taken an id', () => {
  it('is not cancelled by a renewal that is answered after the end of the earlier one', async () => {
    const task = defineTask('index', async (input: string): Promise<void> => {
      if (input === 'new') return;
      await sleep(runtime, 6_000);
      throw new Error('503');
    });
    const { runtime, client, arrivalMs, codes } = stage(task);
    const tasks = taskClient(client, task);
    await tasks.begin({ id: 'it', input: 'old' });
    await runtime.advance(100);
    await tasks.begin({ id: 'it', input: 'new', replace: true, delayMs: 20_000 });
    await runtime.advance(3_000);
    arrivalMs.set('renew', 2_000);
    await runtime.advance(16_000);
    expect(await tasks.read('it')).toMatchObject({ input: 'new', status: 'waiting' });
    await runtime.advance(3_000);
    expect([(await tasks.read('it'))?.status, codes()]).toEqual(['completed', []]);
  });

  it('is not woken for the turn of the earlier one, which goes to the next in the line', async () => {
    const ran: string[] = [];
    const task = defineTask(
      'remind',
      (input: string): Promise<void> => (ran.push(input), sleep(runtime, 500)),
      {
        concurrency: { limit: 1, key: () => 'customer' },
      },
    );
    const { runtime, client } = stage(task);
    const tasks = taskClient(client, task);
    await tasks.beginMany(['first', 'a', 'b', 'last'].map((id) => ({ id, input: id })));
    await runtime.advance(100);
    await tasks.begin({ id: 'a', input: 'tomorrow', replace: true, delayMs: DAY_MS });
    await tasks.remove('b');
    await tasks.begin({ id: 'b', input: 'tomorrow', delayMs: DAY_MS });
    await runtime.advance(500);
    expect(ran).toEqual(['first', 'last']);
    await runtime.advance(10_000);
    expect(ran).toEqual(['first', 'last']);
  });

  it('does not get the result of the earlier one', async () => {
    const task = defineTask('echo', (input: string) => input);
    const { runtime, client, worker, answerMs } = stage(task);
    answerMs.set('store', 500);
    await taskClient(client, task).begin({ id: 'it', input: 'old' });
    await runtime.advance(100);
    await taskClient(client, task).begin({ id: 'it', input: 'new', replace: true, delayMs: 1_000 });
    const result = taskClient(worker, task).result('it');
    await runtime.advance(5_000);
    expect(await result).toBe('new');
  });
});

describe('a lost lease', () => {
  it('is reported once if renewals get no answer', async () => {
    const task = defineTask('long', hang);
    const { runtime, client, arrivalMs, codes } = stage(task);
    await client.begin(task, { input: null });
    arrivalMs.set('renew', DAY_MS);
    await runtime.advance(20_000);
    expect(codes().filter((code) => code === 'LEASE_LOST')).toHaveLength(1);
  });

  it('is reported if the end arrives after a takeover', async () => {
    const task = defineTask('short', () => undefined);
    const { runtime, client, arrivalMs, codes } = stage(task);
    await client.begin(task, { input: null });
    arrivalMs.set('store', 20_000);
    await runtime.advance(100);
    arrivalMs.clear();
    await runtime.advance(21_000);
    expect(codes()).toEqual(['LEASE_LOST']);
  });

  it('is not reported if the next claim overtakes the answer to a write', async () => {
    const task = defineTask('flaky', (_, { attempt }) => {
      if (attempt === 1) throw new Error('503');
    });
    const { client, answerMs, codes, after } = stage(task);
    await client.begin(task, { id: 'it', input: null });
    answerMs.set('store', 3_000);
    expect([(await after(10_000)).status, codes()]).toEqual(['completed', []]);
  });
});

describe('a permit that has expired in a pause of the process', () => {
  async function running() {
    const signals: AbortSignal[] = [];
    const concurrency = { limit: 1, name: 'printers' };
    const task = defineTask('print', (_, { signal }) => (signals.push(signal), hang()), { concurrency });
    const rival = defineTask('scan', hang, { concurrency });
    const world = stage(task);
    await taskClient(world.client, task).begin({ input: null });
    await world.runtime.advance(1_100);
    expect(signals).toHaveLength(1);
    const compete = () => world.start({ definitions: [rival] }).begin(rival, { id: 'rival', input: null });
    return { ...world, compete, aborts: () => signals.map(({ aborted }) => aborted) };
  }

  it('is taken again if it is free, and keeps others out', async () => {
    const { process, runtime, compete, aborts, codes, after } = await running();
    for (let pauses = 0; pauses < 2; pauses++) {
      await process.block(17_000);
      await runtime.advance(3_000);
    }
    await compete();
    expect(await after(20_000, 'rival')).toMatchObject({ taskStatus: 'waiting' });
    expect([aborts(), codes()]).toEqual([[false], []]);
  });

  it('is taken again if the pause began during a renewal', async () => {
    const { process, runtime, answerMs, aborts } = await running();
    answerMs.set('renew', 200);
    await runtime.advance(4_000);
    await process.block(17_000);
    await runtime.advance(5_000);
    expect(aborts()).toEqual([false]);
  });

  it('aborts its attempt, and is reported, if another process has it', async () => {
    const { process, runtime, compete, aborts, errors } = await running();
    await compete();
    await process.block(18_000);
    await runtime.advance(3_000);
    expect(aborts()).toEqual([true]);
    expect(errors.map(({ cause }) => errorCode(cause))).toEqual([
      expect.stringMatching(/^(?:LEASE_LOST|PROCESS_PAUSED)$/),
    ]);
  });
});
