import { createTransactionManager, type Participant } from '@quorate/atomic-commit';
import { threePhaseDecisions } from '@quorate/atomic-commit/three-phase';
import { createMemoryLog } from '@quorate/durable-log';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { describe, expect, it } from 'vitest';

const onError = (): void => undefined;
const decision = (id: string) => ({ id, receipts: {} });

async function pair(timeoutMs: number) {
  const runtime = createVirtualRuntime();
  const network = createMemoryNetwork({ runtime, latencyMs: 1 });
  const member = async (id: string) => {
    const transport = createTransport(network.link(id), { runtime });
    await transport.start();
    const storage = createMemoryLog();
    return {
      transport,
      log: threePhaseDecisions({ transport, members: ['a', 'b'], storage, timeoutMs, onError }),
    };
  };
  const [a, b] = [await member('a'), await member('b')];
  await runtime.advance(100);
  /** The value of a promise, and the virtual time that it took. */
  const timed = async <T>(promise: Promise<T> | undefined) => {
    const from = runtime.monotonic();
    let isOver = false;
    const ended = Promise.resolve(promise).finally(() => (isOver = true));
    ended.catch(onError);
    await runtime.runUntil(() => isOver);
    return { value: await ended, ms: runtime.monotonic() - from };
  };
  return { runtime, network, a: a.log, b: b.log, transportOfA: a.transport, timed };
}

describe('a member of three-phase commit', () => {
  it.each([1_000, 25_000, 59_000])('is not dead while it is cut off for %i ms of 60,000', async (cutMs) => {
    const { runtime, network, a, b, timed } = await pair(60_000);
    await timed(a.announce?.('t'));
    network.sever('a', 'b');
    const outcomes = Promise.all([a.decide(decision('t'), 'commit'), b.decide(decision('t'), 'abort')]);
    await runtime.advance(cutMs);
    expect([await a.find('t'), await b.find('t')]).toEqual([undefined, undefined]);
    network.restore('a', 'b');
    expect((await timed(outcomes)).value).toEqual(['commit', 'commit']);
  });

  it('is waited for once after it has died, and again after it was back', async () => {
    const { runtime, network, a, timed } = await pair(5_000);
    for (const round of ['first', 'second']) {
      network.sever('a', 'b');
      expect((await timed(a.announce?.(round))).ms).toBeGreaterThanOrEqual(5_000);
      const { value, ms } = await timed(a.decide(decision(round), 'commit'));
      expect([value, ms < 100]).toEqual(['commit', true]);
      network.restore('a', 'b');
      await runtime.advance(1_000);
    }
  });

  it('does not take the others for dead because its own transport is closed', async () => {
    const { runtime, a, transportOfA, timed } = await pair(5_000);
    await timed(a.announce?.('t'));
    await timed(transportOfA.close());
    await runtime.advance(10_000);
    await expect(timed(a.decide(decision('t'), 'abort'))).rejects.toThrow('MEMBERS_MISSING');
    expect(await a.find('t')).toBeUndefined();
  });
});

function participant(name: string, confirms: boolean): Participant<undefined> {
  const finish = () =>
    confirms ? Promise.resolve('done' as const) : Promise.reject(new Error('out of reach'));
  const branch = {
    tx: undefined,
    hasChanges: () => Promise.resolve(true),
    prepare: () => Promise.resolve(undefined),
    commitAlone: () => Promise.reject(new Error('both have changes')),
    finish,
    leave: () => undefined,
  };
  return { name, begin: () => Promise.resolve(branch), inDoubt: () => Promise.resolve([]), finish };
}

it.each([
  ['resolves without a member if every participant has committed', false, true, 'done'],
  ['resolves without a participant if every member has the decision', true, false, 'done'],
  [
    'rejects if a silent member may have rolled back at a silent participant',
    false,
    false,
    'OUTCOME_UNKNOWN',
  ],
])('atomic() %s', async (_, memberAnswers, participantAnswers, expected) => {
  const { runtime, network, a: decisions, timed } = await pair(1_000);
  const participants = [participant('one', true), participant('two', participantAnswers)];
  const manager = createTransactionManager({ name: 'bank', participants, decisions, runtime, onError });
  if (!memberAnswers) network.sever('a', 'b');
  const ended = manager
    .atomic(participants, () => Promise.resolve('done'))
    .catch((error: unknown) => (error as { code: string }).code);
  expect((await timed(ended)).value).toBe(expected);
  await timed(manager.close());
});
