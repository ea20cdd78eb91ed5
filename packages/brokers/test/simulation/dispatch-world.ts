// A group on a broker like RabbitMQ with a classic queue, in virtual time: one queue, one active consumer with a fixed window, and mailboxes
// that delay texts and may lose them.
import {
  type BrokerDriver,
  type BrokerRecord,
  type ConsumeRequest,
  createBroker,
  type SubscribeOptions,
} from '@quorate/brokers';
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { widening } from '../../src/driver/window.js';

export const LEASE_MS = 3_000;
const FAILS_NEVER: (key: string) => boolean = () => false;

interface Consumer {
  readonly request: ConsumeRequest;
  readonly held: Set<BrokerRecord>;
  readonly lost: AbortController;
  isStopped: boolean;
}

/** One run of a handler. */
export interface Run {
  readonly member: string;
  readonly key: string;
  readonly n: number;
  readonly atMs: number;
}

export function simulatedGroup(seed: number, maxBytes = 2_000) {
  const runtime = createVirtualRuntime({ seed });
  const queue = new Set<BrokerRecord>();
  const consumers: Consumer[] = [];
  const boxes = new Map<string, { team: string; receive: (text: string) => void }>();
  const published = new Map<string, number>();
  /** The signal of the handler that runs for each key. */
  const running = new Map<string, AbortSignal>();
  const state = {
    runs: [] as Run[],
    overlaps: 0,
    windows: [] as number[],
    mostInTransit: 0,
    loss: 0,
    fails: FAILS_NEVER,
  };

  function pump(): void {
    const [active] = consumers;
    if (active === undefined || active.isStopped) return;
    for (const record of queue) {
      if (active.held.size >= active.request.maxInFlight) break;
      if (active.held.has(record)) continue;
      active.held.add(record);
      const acknowledge = (): void => {
        if (active.lost.signal.aborted) return;
        queue.delete(record);
        active.held.delete(record);
        runtime.setTimer(1, pump);
      };
      active.request.deliver({ record, signal: active.lost.signal, acknowledge });
    }
  }

  function drop(consumer: Consumer): void {
    if (consumers.includes(consumer)) consumers.splice(consumers.indexOf(consumer), 1);
    consumer.lost.abort();
    runtime.setTimer(1, pump);
  }

  async function join(name: string, options: SubscribeOptions = {}) {
    const dead = new AbortController();
    const own = new Set<Consumer>();
    const consume: BrokerDriver['consume'] = (request) => {
      const consumer = {
        request,
        held: new Set<BrokerRecord>(),
        lost: new AbortController(),
        isStopped: false,
      };
      if (!dead.signal.aborted) consumers.push(consumer);
      own.add(consumer);
      state.windows.push(request.maxInFlight);
      runtime.setTimer(1, pump);
      return Promise.resolve({
        stop: () => Promise.resolve(void (consumer.isStopped = true)),
        close: () => Promise.resolve(consumer).then(drop),
      });
    };
    /** Texts of one sender keep their order. */
    const outbox: (() => void)[] = [];
    let inTransit = 0;
    const driver: BrokerDriver = {
      name: 'simulated',
      capabilities: { order: 'group', maxBytes, partitioned: 'optional' },
      publish: (records) => Promise.resolve(records.map(() => 'published')),
      declare: () => Promise.resolve(),
      consume: (request) => widening(consume, request, runtime),
      close: () => Promise.resolve(),
      mailboxes: {
        leaseMs: LEASE_MS,
        open(team, member, receive) {
          boxes.set(member, { team, receive: (text) => (dead.signal.aborted ? undefined : receive(text)) });
          const send = (to: string | undefined, text: string): Promise<void> => {
            if (dead.signal.aborted) return Promise.resolve();
            inTransit += text.length;
            state.mostInTransit = Math.max(state.mostInTransit, inTransit);
            outbox.push(() => {
              inTransit -= text.length;
              for (const [id, box] of boxes)
                if (box.team === team && (to ?? id) === id && runtime.random() >= state.loss)
                  box.receive(Buffer.from(text).toString());
            });
            runtime.setTimer(1 + 10 * runtime.random(), () => outbox.shift()?.());
            return Promise.resolve();
          };
          return Promise.resolve({ send, close: () => Promise.resolve(void boxes.delete(member)) });
        },
      },
    };
    const subscription = await createBroker(driver, { runtime, onError: () => undefined }).subscribe(
      ['t'],
      'g',
      async ({ key, payload }, given) => {
        const signal = AbortSignal.any([given, dead.signal]);
        signal.throwIfAborted();
        if (state.fails(key)) throw new Error('this key fails');
        if (running.get(key)?.aborted === false) state.overlaps++;
        running.set(key, signal);
        try {
          await sleep(runtime, 20 + 60 * runtime.random(), { signal });
          state.runs.push({ member: name, key, n: (payload as { n: number }).n, atMs: runtime.monotonic() });
        } finally {
          if (running.get(key) === signal) running.delete(key);
        }
      },
      { concurrency: 4, retry: { attempts: Infinity }, ...options },
    );
    return {
      name,
      close: () => subscription.close(),
      /** The server drops its consumer, and the others hear no more of it. */
      crash(): void {
        dead.abort();
        for (const consumer of own) drop(consumer);
      },
    };
  }

  function publish(key: string, text = ''): void {
    const n = published.get(key) ?? 0;
    published.set(key, n + 1);
    const payload = JSON.stringify({ n, text });
    queue.add({ id: `${key}/${n}`, topic: 't', key, payload, headers: {}, createdAt: 0 });
    runtime.setTimer(1, pump);
  }

  /** The keys whose first runs were not 0, 1, 2 and so on, up to the last that was published. */
  const disordered = (): string[] =>
    [...published]
      .filter(([key, count]) => {
        const firsts = [...new Set(state.runs.filter((run) => run.key === key).map(({ n }) => n))];
        return firsts.length !== count || firsts.some((n, at) => n !== at);
      })
      .map(([key]) => key);
  const drain = (timeoutMs = 300_000): Promise<void> => runtime.runUntil(() => queue.size === 0, timeoutMs);

  return { runtime, state, join, publish, drain, disordered };
}
