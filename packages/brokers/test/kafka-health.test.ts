import { kafkaBroker, type KafkaClient, type KafkaJoin } from '@quorate/brokers/kafka';
import { deferred } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

it.each(['committed', 'commit'])('a late answer to %s does not hide a lost connection', async (held) => {
  const runtime = createVirtualRuntime();
  const pass = async (totalMs: number) => {
    // A commit begins in the next turn of the event loop.
    for (let ms = 0; ms < totalMs; ms += 100)
      await runtime.advance(100).then(() => new Promise(setImmediate));
  };
  const partition = { topic: 't', partition: 0 };
  const [joined, answered] = [deferred<KafkaJoin>(), deferred()];
  const asked: string[] = [];
  let offset = -1n;
  const answer = async (call: string) => {
    asked.push(call);
    if (call === held) await answered.promise;
  };
  // A server cannot be told in which order its client reports an answer and a failure.
  const client: KafkaClient = {
    send: () => Promise.resolve(),
    close: () => Promise.resolve(),
    member: (request) => ({
      join() {
        request.assigned([partition]);
        joined.resolve(request);
        return Promise.resolve();
      },
      commit: ([first]) => answer('commit').then(() => (offset = first.offset)),
      committed: () => answer('committed').then(() => [{ ...partition, offset }]),
      leave: () => Promise.resolve(),
    }),
  };
  await using broker = kafkaBroker(client, { sessionTimeoutMs: 40_000, runtime, onError: () => undefined });
  const subscription = await broker.subscribe(['t'], 'g', () => Promise.resolve());
  const { receive, failed } = await joined.promise;
  if (held === 'commit')
    await receive({ ...partition, offset: 0n, key: null, value: Buffer.from('1'), headers: [] });
  await pass(held === 'commit' ? 1_000 : 11_000);
  expect(asked).toContain(held);

  failed?.(new Error('all broker connections are down'));
  answered.resolve();
  await pass(100);
  expect(subscription.health().status).toBe('degraded');
  await pass(11_000);
  expect(subscription.health().status).toBe('working');
});
