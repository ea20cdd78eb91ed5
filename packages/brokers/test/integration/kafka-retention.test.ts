// @tier slow
// The mock cluster keeps 5 MB of a partition.
import { kafkaBroker } from '@quorate/brokers/kafka';
import { deferred, describeError, type Runtime, systemRuntime } from '@quorate/runtime';
import { isolated } from '@quorate/testing';
import { it } from 'vitest';
import { message, NEVER } from './broker-messages.js';
import { clientOf, name } from './kafka-clients.js';

const SESSION_MS = 6_000;
/** The join waits half a session for the oldest offsets, and the mock makes members wait for a longer one. */
const runtime: Runtime = {
  ...systemRuntime,
  setTimer: (delayMs, run, options) =>
    systemRuntime.setTimer(delayMs === SESSION_MS / 2 ? 60_000 : delayMs, run, options),
};

// The other clients fetch so far ahead that a slow group loses nothing here.
// Confluent's admin waits for a controller, which the mock lacks. On Apache Kafka, kafka-topics.test.ts asks this of all clients.
it.concurrent.skipIf(name === 'confluent').for(name === 'kafkajs' ? ['away', 'slow'] : ['away'])(
  'names the records that retention took from a group that was %s',
  { timeout: 200_000 },
  async (group, { expect }) => {
    await using server = await isolated('kafka');
    const losses: string[] = [];
    await using broker = kafkaBroker(clientOf([server.url]), {
      sessionTimeoutMs: SESSION_MS,
      runtime,
      onError: (error) => losses.push(...(/offsets \d+ to \d+/.exec(describeError(error)) ?? [])),
    });
    const publish = (key: string, payload: string) =>
      broker.publish([message('placed', key, payload)], NEVER);
    const seen = new Set<number>();
    const published = deferred();
    const subscribe = () =>
      broker.subscribe(
        ['placed'],
        'mailer',
        async ({ payload }) => {
          seen.add(parseInt(String(payload)));
          if (group === 'slow') await published.promise;
        },
        { maxInFlight: 1 },
      );
    await publish('a', '0');
    const first = await subscribe();
    await expect.poll(() => seen.size, { timeout: 60_000 }).toBe(1);
    if (group === 'away') await first.close();
    for (let n = 1; n <= 16; n++) await publish('a', `${n}${' '.repeat(900_000)}`);
    published.resolve();
    if (group === 'away') await subscribe();
    await expect.poll(() => seen, { timeout: 90_000 }).toContain(16);
    const missing = Array.from({ length: 17 }, (_, n) => n).filter((n) => !seen.has(n));
    expect(missing).not.toEqual([]);
    await expect.poll(() => losses).toContainEqual(expect.stringMatching(` to ${String(missing.at(-1))}$`));
  },
);
