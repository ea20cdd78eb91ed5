import { createVirtualRuntime } from '@quorate/runtime/virtual';
import {
  createMemoryNetwork,
  createTransport,
  type Transport,
  type TransportOptions,
} from '@quorate/transport';
import { afterEach, describe, expect, it } from 'vitest';

const open: Transport[] = [];
afterEach(async () => {
  await Promise.all(open.splice(0).map((transport) => transport.close({ drainMs: 0 })));
});

const NOTHING = new Uint8Array(0);
const BODY = new Uint8Array(10_000);

async function pair(options: TransportOptions = {}) {
  // On a real clock, the network puts a delivery off to a timer after 2 ms of work, and these tests count turns.
  const runtime = createVirtualRuntime();
  const network = createMemoryNetwork({ runtime, maxPayload: BODY.length, queueBytes: 10 * BODY.length });
  const [a, b] = [createTransport(network.link('a')), createTransport(network.link('b'), options)];
  open.push(a, b);
  await a.start();
  await b.start();
  return { network, a, b };
}

/** Fills the queue from one node to another, down to the last byte that a message could use. */
function fill(from: Transport, to: string): void {
  for (const size of [BODY.length, 100, 1]) {
    while (from.send(to, 'flood', BODY.subarray(0, size)) === 'queued');
  }
}

describe('a receiver that stands still', () => {
  it('gets refusals and errors as soon as it reads again, although the queue to it was full', async () => {
    const { network, a, b } = await pair();
    b.respond('throws', () => {
      throw new Error('thrown on purpose');
    });
    network.stall('a');
    fill(b, 'a');
    const asked = ['nobody', 'throws'].map((channel) =>
      a.request('b', channel, NOTHING, { timeoutMs: 60_000 }),
    );
    const codes = Promise.allSettled(asked);
    await new Promise(setImmediate);
    network.resume('a');
    expect(await codes).toMatchObject([
      { reason: { code: 'NO_HANDLER', definite: true } },
      { reason: { code: 'HANDLER_ERROR', definite: false } },
    ]);
  });

  it.each(['at once', 'later in the turn'])('holds up the handlers whose answers come %s', async (when) => {
    const { network, a, b } = await pair();
    let answers = 0;
    b.respond('large', () => {
      answers++;
      return when === 'at once' ? BODY : Promise.resolve(BODY);
    });
    network.stall('a');
    const asked = Array.from({ length: 900 }, () => a.request('b', 'large', NOTHING, { timeoutMs: 60_000 }));
    await new Promise(setImmediate);
    await new Promise(setImmediate);
    // Nine answers fit into the queue.
    expect(answers).toBeLessThan(80);
    expect(b.peers()[0]?.queuedBytes).toBeGreaterThanOrEqual((answers - 1) * BODY.length);
    network.resume('a');
    expect(await Promise.all(asked)).toHaveLength(900);
  });

  it('drops the answers of handlers that ran already, beyond a limit, and says so', async () => {
    const { network, a, b } = await pair({ maxWaitingAnswerBytes: 20 * BODY.length });
    const answers: (() => void)[] = [];
    b.respond('large', () => new Promise((resolve) => answers.push(() => resolve(BODY))));
    const asked = Array.from({ length: 100 }, () => a.request('b', 'large', NOTHING, { timeoutMs: 60_000 }));
    const settled = Promise.allSettled(asked);
    while (answers.length < 100) await new Promise(setImmediate);
    network.stall('a');
    for (const answer of answers) answer();
    await new Promise(setImmediate);
    expect(b.peers()[0]?.queuedBytes).toBeLessThanOrEqual(30 * BODY.length);
    network.resume('a');
    const outcomes = await settled;
    const failures = outcomes.filter(({ status }) => status === 'rejected');
    expect(outcomes.length - failures.length).toBe(29);
    for (const failure of failures) {
      expect(failure).toMatchObject({ reason: { code: 'HANDLER_ERROR', definite: false } });
    }
  });

  it('learns of a cancelled request as soon as it reads again', async () => {
    const { network, a, b } = await pair();
    const started = new Promise<AbortSignal>((resolve) => {
      b.respond('hangs', ({ signal }) => {
        resolve(signal);
        return new Promise(() => undefined);
      });
    });
    const controller = new AbortController();
    const request = a.request('b', 'hangs', NOTHING, { timeoutMs: 600_000, signal: controller.signal });
    const signal = await started;
    network.stall('b');
    fill(a, 'b');
    controller.abort();
    await expect(request).rejects.toMatchObject({ code: 'ABORTED' });
    network.resume('b');
    await new Promise(setImmediate);
    expect(signal.aborted).toBe(true);
  });
});
