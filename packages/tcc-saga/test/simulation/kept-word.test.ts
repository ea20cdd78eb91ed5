import { errorCode, sleep } from '@quorate/runtime';
import {
  defineSaga,
  defineTask,
  type ReceivedRequest,
  replayDefinitions,
  sagaClient,
  type SagaContext,
  type StatefulContext,
  taskClient,
  type TaskContext,
} from '@quorate/tcc-saga';
import { describe, expect, it, vi } from 'vitest';
import { done, fleet, refuse } from './support.js';

const HOUR_MS = 3_600_000;
const fail = (): never => {
  throw new Error('down');
};

/** Begins the saga `it` on a worker, beside a client in another process. */
async function begin(body: (s: StatefulContext) => Promise<unknown>, ...others: Parameters<typeof fleet>) {
  const definition = defineSaga('it', body);
  const world = fleet(definition, ...others);
  // Without a poll, only its writes tell the worker of a cancellation.
  const worker = world.start({ leaseMs: 3_000 });
  await worker.begin(definition, { id: 'it', input: 0 });
  const ask = (name: string) => sagaClient(world.client).request('it', name, null).catch(errorCode);
  return { ...world, worker, ask };
}

describe('a deployment that changes an answer', () => {
  type Answer = (request: ReceivedRequest) => void;
  const reply =
    (value: unknown): Answer =>
    (request) =>
      request.reply(value);
  const deny =
    (reason: string): Answer =>
    (request) =>
      request.refuse(reason);
  const bodyOf = (answer: Answer) => async (s: StatefulContext) => {
    answer(await s.receive('add'));
    await s.waitFor('checkout');
  };

  it.each<[string, Answer, Answer, string | undefined]>([
    ['a refusal to a reply', deny('no'), reply(530), 'a refusal, and would now get the reply 530'],
    [
      'a reply to a refusal',
      reply(undefined),
      deny('no'),
      'the reply undefined, and would now get a refusal',
    ],
    ['a reply to silence', reply(30), () => undefined, 'the reply 30, and would now get no answer'],
    ['a value', reply({ totals: [30] }), reply({ totals: [30, 500] }), 'the reply {"totals":[30]}'],
    ['a field to another', reply({ total: 30 }), reply({ error: 'no' }), 'the reply {"total":30}'],
    ['the words of a refusal', deny('no'), deny('sorry'), undefined],
    ['only a new field', reply({ at: new Date(5) }), reply({ count: 1n, at: new Date(5) }), undefined],
    ['silence to a reply', () => undefined, reply(30), undefined],
  ])('from %s', async (_, before, now, told) => {
    const { ask, after, worker, start, client } = await begin(bodyOf(before));
    void ask('add');
    const next = defineSaga('it', bodyOf(now));
    const problems = await replayDefinitions([next], [await after(2_000)]);
    await worker.close();
    const deployed = start({ definitions: [next] });
    await client.signal('it', 'checkout');
    const { status, error } = await after(2_000);
    if (told === undefined) {
      expect([problems, status]).toEqual([[], 'completed']);
      return;
    }
    expect(problems).toEqual([{ id: 'it', problem: expect.stringContaining(`"add" got ${told}`) }]);
    expect([status, error]).toEqual(['stuck', expect.stringMatching(/^NOT_DETERMINISTIC.*"add" got/)]);
    await deployed.close();
    start();
    expect((await after(61_000)).status).toBe('completed');
  });
});

describe('a cancellation that the worker does not know yet', () => {
  const child = defineSaga('child', (s) => s.sleep('long', HOUR_MS));

  it.each<[string, (s: SagaContext) => unknown]>([
    ['a wait', (s) => s.waitFor('boarded')],
    ['a step', (s) => s.step('mail', done)],
    ['a transaction', (s) => s.transaction('mail', done)],
    ['a child', (s) => s.child('mail', child, { input: null })],
    ['the end', () => undefined],
    ['the next run', (s) => s.continueAs(null)],
    ['an error', fail],
  ])('keeps a reply from being stored before %s', async (_, next) => {
    const { ask, after, client } = await begin(async (s) => {
      const { reply } = await s.receive('book');
      await s.step('book', { run: () => client.cancel('it') });
      s.setState('booked');
      reply('the seat is yours');
      return next(s);
    }, child);
    const answer = ask('book');
    const { status, state } = await after(5_000);
    expect([status, state, await answer]).toEqual(['compensated', undefined, 'NO_REPLY']);
  });

  it('undoes a run that learns of it while it prepares the next run', async () => {
    const undone: unknown[] = [];
    const { runtime, store, after, client } = await begin(async (s) => {
      if (s.id !== 'it') await s.step('book', { run: () => 'seat', compensate: () => undone.push('seat') });
      return s.continueAs(null);
    });
    // The second run notes its successor in the first. A renewal of its lease brings the cancellation meanwhile.
    vi.spyOn(store, 'amendEnded').mockImplementationOnce(async () => {
      await client.cancel('it');
      await sleep(runtime, 2_000);
    });
    await after(10_000);
    const runs = await client.list({ definition: 'it' });
    expect([runs.map(({ status }) => status), undone]).toEqual([['completed', 'compensated'], ['seat']]);
  });

  it('is not mistaken for a signal of that name', async () => {
    const { ask, after, client } = await begin(async (s) => {
      const { reply } = await s.receive('book');
      await s.step('book', { run: () => client.signal('it', 'cancel') });
      reply('the seat is yours');
      await s.waitFor('cancel');
    });
    const answer = ask('book');
    expect([(await after(5_000)).status, await answer]).toEqual(['completed', 'the seat is yours']);
  });
});

describe('a task that is cancelled by another process', () => {
  type Work = (context: TaskContext, pause: (ms: number) => Promise<void>) => Promise<unknown>;

  it.each<[string, Work, string]>([
    ['never uses its signal', (_, pause) => pause(5_000), 'completed'],
    [
      'returns before its signal aborts',
      ({ signal }, pause) => pause(200).then(() => signal.aborted),
      'completed',
    ],
    [
      'returns at its signal, within two polls',
      async ({ signal }, pause) => {
        for (let waited = 0; waited < 2_000 && !signal.aborted; waited += 100) await pause(100);
      },
      'cancelled',
    ],
    ['fails', (_, pause) => pause(200).then(fail), 'cancelled'],
  ])('and %s', async (_, work, status) => {
    const { start, client, runtime } = fleet();
    const run = vi.fn((_: null, context: TaskContext) => work(context, (ms) => sleep(runtime, ms)));
    const task = defineTask('mail', run);
    await start({ definitions: [task] }).begin(task, { id: 'it', input: null });
    await runtime.advance(100);
    await client.cancel('it');
    await runtime.advance(10_000);
    expect([(await taskClient(client, task).read('it'))?.status, run.mock.calls.length]).toEqual([status, 1]);
  });
});

it.each<[string, (s: SagaContext) => unknown]>([
  ['at once', () => undefined],
  ['after a replay', (s) => s.sleep('pause', 10)],
])('a signal that a wait refuses goes to no later wait, %s', async (_, between) => {
  const from = (role: string) => (payload: unknown) => (payload === role ? role : fail());
  const { client, after } = await begin(async (s) => {
    await s.waitFor('approval', { parse: from('manager') });
    await between(s);
    return (await s.waitFor('approval', { parse: from('finance'), timeoutMs: 0 })) === s.timedOut;
  });
  for (const role of ['finance', 'manager']) await client.signal('it', 'approval', role);
  expect((await after(5_000)).result).toBe(true);
});

it('a wait that is still open gets a signal again once its parse is corrected', async () => {
  let parse: (payload: unknown) => unknown = fail;
  const { client, after } = await begin((s) => s.waitFor('paid', { parse }));
  await client.signal('it', 'paid', 7);
  await after(2_000);
  parse = Number;
  await client.retry('it');
  expect((await after(2_000)).result).toBe(7);
});

it('a cancelled saga catches the error of its child, but begins no step there', async () => {
  const calls = new Set<string>();
  const child = defineSaga('child', (s) => s.waitFor('never'));
  const parent = defineSaga('parent', async (s) => {
    try {
      await s.child('wait', child, { input: null });
    } catch {
      calls.add('catch');
      await s.step('clean up', { run: () => void calls.add('step') });
    }
  });
  const { start, after } = fleet(parent, child);
  const coordinator = start();
  await coordinator.begin(parent, { id: 'it', input: null });
  await after(5_000);
  await coordinator.cancel('it');
  expect(await after(60_000)).toMatchObject({ status: 'compensated' });
  expect([...calls]).toEqual(['catch']);
});

it('a request that a plain wait takes fails at once', async () => {
  const { ask, after } = await begin((s) => s.waitFor('approve').then(() => s.waitFor('shipped')));
  const answer = ask('approve');
  await after(3_000);
  expect(await answer).toBe('NO_REPLY');
});

it('the error of a bare function in place of a step says how the saga continues', async () => {
  const { after } = await begin((s) => s.step('charge', (() => 1) as never));
  expect((await after(100)).error).toMatch(/^INVALID_OPTION.*run: .*deploy.*continues by itself/);
});

describe('a child', () => {
  type Options = Omit<Parameters<SagaContext['child']>[2], 'input'>;
  const retry = { attempts: 3, minMs: 2_000, jitter: 'none' } as const;

  it.each<[string, readonly string[], Options, string, number]>([
    ['has one attempt by default', ['fails'], { retry: { compensationAttempts: 3 } }, 'down', 1],
    ['has no time limit by default', ['naps'], {}, 'done', 1],
    ['is cancelled at its time limit', ['hangs'], { timeoutMs: 1_000 }, 'its timeoutMs has passed', 1],
    [
      'is repeated after a failure or its time limit',
      ['fails', 'hangs'],
      { retry, timeoutMs: 1_000 },
      'done',
      3,
    ],
    ['has only its attempts', ['fails', 'fails', 'fails'], { retry }, 'down', 3],
    ['is not repeated after a refusal', ['refuses'], { retry }, 'BRANCH_REFUSED', 1],
  ])('%s', async (_, plan, options, result, count) => {
    const [begun, undone] = [[] as string[], [] as string[]];
    const child = defineSaga('child', async (s) => {
      const how = await s.step('plan', {
        run: () => plan[begun.push(s.id) - 1],
        compensate: () => undone.push(s.id),
      });
      if (how === 'fails') fail();
      if (how === 'refuses') refuse();
      if (how !== undefined) await s.sleep('nap', how === 'naps' ? 20_000 : HOUR_MS);
      return 'done';
    });
    const { after } = await begin(
      (s) => s.child('child', child, { ...options, input: 0 }).catch(String),
      child,
    );
    expect((await after(30_000)).result).toContain(result);
    expect([new Set(begun).size, undone]).toEqual([count, result === 'done' ? begun.slice(0, -1) : begun]);
  });
});

describe('a step that loses a race between two attempts', () => {
  const retry = { attempts: 99, minMs: 5_000, jitter: 'none' } as const;

  it.each([
    ['function', true],
    ['function', false],
    ['call', true],
    ['call', false],
  ])('as a %s gets no further one (has a compensation: %s)', async (spelling, isUndone) => {
    const [run, compensate] = [vi.fn(fail), vi.fn()];
    const quote = (s: SagaContext) => s.step('quote', { run, retry, ...(isUndone && { compensate }) });
    const { after } = await begin(async (s) => {
      await s.race({ quote: spelling === 'call' ? quote(s) : quote, late: s.sleep('limit', 2_000) });
      await s.sleep('ship', 10_000);
    });
    expect((await after(13_000)).status).toBe('completed');
    expect([run.mock.calls.length, compensate.mock.calls.length]).toEqual([1, Number(isUndone)]);
  });

  it('goes on when the function awaits it again', async () => {
    const { after } = await begin(async (s) => {
      const quote = s.step('quote', { run: ({ attempt }) => (attempt < 3 ? fail() : attempt), retry });
      await s.race({ quote, late: s.sleep('limit', 2_000) });
      await s.sleep('apologise', 10_000);
      return quote;
    });
    expect((await after(60_000)).result).toBe(3);
  });
});
