import {
  type Message,
  OutboxError,
  type PublishBatch,
  type TopicMessage,
  type Topics,
} from '@quorate/outbox';
import { numberOption, optionNames, type Runtime, systemRuntime } from '@quorate/runtime';

/** Records what a relay publishes, for the tests of a service. */
export interface OutboxSpy<T extends object = Topics> {
  /** The publisher of the relay: `createRelay({ db, publish: spy.publish })`. */
  readonly publish: PublishBatch<T>;
  /** All messages so far, in the order in which they were published. */
  readonly messages: readonly Message<T>[];
  /**
   * Resolves with the first message of `topic` whose payload has these properties, as soon as it is there; nested objects may
   * be incomplete, too. Rejects with the code `NOT_PUBLISHED` after `timeoutMs` milliseconds (default 5_000), and says what was
   * published.
   */
  readonly published: <K extends keyof T & string>(
    topic: K,
    payload?: Partial<T[K]>,
    options?: { readonly timeoutMs?: number },
  ) => Promise<TopicMessage<K, T[K]>>;
  /** Forgets all messages, between two tests. */
  readonly clear: () => void;
}

/** A spy for the tests of a service. With `forward`, messages go on to that publisher. */
export function outboxSpy<T extends object = Topics>(
  options: { readonly forward?: PublishBatch<T>; readonly runtime?: Runtime } = {},
): OutboxSpy<T> {
  optionNames('outboxSpy', options, { forward: true, runtime: true });
  const { forward, runtime = systemRuntime } = options;
  const messages: Message<T>[] = [];
  const checks = new Set<() => void>();
  return {
    messages,
    async publish(batch, signal) {
      const outcomes = (await forward?.(batch, signal)) ?? batch.map(() => 'published' as const);
      messages.push(...batch.filter((_, index) => outcomes[index] === 'published'));
      for (const check of checks) check();
      return outcomes;
    },
    async published<K extends keyof T & string>(
      topic: K,
      payload?: Partial<T[K]>,
      options: { readonly timeoutMs?: number } = {},
    ) {
      optionNames('OutboxSpy.published', options, { timeoutMs: true });
      const { timeoutMs = 5_000 } = options;
      numberOption('timeoutMs', timeoutMs, { min: 0 });
      return await new Promise<TopicMessage<K, T[K]>>((resolve, reject) => {
        const check = (): void => {
          const found = messages.find((one) => one.topic === topic && contains(one.payload, payload));
          if (found === undefined) return;
          end();
          resolve(found as TopicMessage<K, T[K]>);
        };
        const timer = runtime.setTimer(
          timeoutMs,
          () => {
            end();
            const seen = messages.map((one) => `${one.topic} ${JSON.stringify(one.payload)}`).join(', ');
            reject(
              new OutboxError(
                'NOT_PUBLISHED',
                `no message of ${JSON.stringify(topic)} with ${JSON.stringify(payload)} within ${timeoutMs} ms; ` +
                  `published were: ${seen === '' ? 'none' : seen}`,
              ),
            );
          },
          { keepAlive: true },
        );
        const end = (): void => {
          timer.cancel();
          checks.delete(check);
        };
        checks.add(check);
        check();
      });
    },
    clear() {
      messages.length = 0;
    },
  };
}

/** Whether `value` has all that `part` has. */
function contains(value: unknown, part: unknown): boolean {
  if (part === undefined || Object.is(value, part)) return true;
  if (typeof part !== 'object' || part === null || typeof value !== 'object' || value === null) return false;
  if (Array.isArray(part) !== Array.isArray(value)) return false;
  if (Array.isArray(part) && part.length !== (value as unknown[]).length) return false;
  return Object.entries(part).every(([name, wanted]) =>
    contains((value as Record<string, unknown>)[name], wanted),
  );
}
