// A primary of release 2d89271 does not know the message `held-up`: `npm run check:held-up -w @quorate/replication-adapters`.
// Each case runs twice in virtual time, with the message and without, and must end alike. Needs the history of git.
import { strict as assert } from 'node:assert';
import type { PrimaryReplicated, ReplicaStore } from '@quorate/replication-adapters';
import { errorCode, sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import type { Transport } from '@quorate/transport';
import { toolkitAt } from '../bench/toolkit.js';

const [release, today] = [await toolkitAt('2d89271'), await toolkitAt()];
const members = ['old', 'b', 'c'];

async function run(seed: number, stalled: readonly string[], stallMs: number, isSent: boolean) {
  const runtime = createVirtualRuntime({ seed });
  const network = today.createMemoryNetwork({ runtime, latencyMs: 1 });
  const [reported, outcomes]: [string[], unknown[]] = [[], []];
  let [untilMs, heldUps] = [0, 0];

  const start = (id: string): Promise<PrimaryReplicated<number>> => {
    const kit = id === 'old' ? release : today;
    const onError = ({ message }: Error): void => void reported.push(`${id}: ${message}`);
    const transport = kit.createTransport(network.link(id), { runtime, onError });
    const send = transport.broadcast.bind(transport);
    const broadcast: Transport['broadcast'] = (channel, body, to) => {
      const isHeldUp = channel.endsWith('held-up') && to?.includes('old') === true;
      if (isHeldUp) heldUps++;
      return send(channel, body, isHeldUp && !isSent ? [] : to);
    };
    const store = kit.memoryStore();
    const write = store.append.bind(store);
    const append: ReplicaStore['append'] = async (...call) => {
      if (stalled.includes(id) && untilMs > runtime.monotonic())
        await sleep(runtime, untilMs - runtime.monotonic());
      return write(...call);
    };
    return kit.replicate<number>({
      mode: 'primary',
      members,
      transport: Object.assign(transport, { broadcast }),
      store: Object.assign(store, { append }),
      onError,
    });
  };

  const play = async () => {
    const nodes = await Promise.all(members.map(start));
    const [old] = nodes;
    assert(old);
    await sleep(runtime, 10_000);
    while (old.status().role !== 'primary') {
      await Promise.all(nodes.map((node) => node.stepDown()));
      await sleep(runtime, 5_000);
    }
    untilMs = runtime.monotonic() + stallMs;
    for (let key = 0; runtime.monotonic() < untilMs + 8_000; key++) {
      outcomes.push(await old.write(String(key), key).then(() => 'written', errorCode));
      await sleep(runtime, 200);
    }
    assert.equal(outcomes.at(-1), 'written');
    for (const [key, outcome] of outcomes.entries())
      for (const node of outcome === 'written' ? nodes : [])
        assert.equal((await node.read(String(key))).value, key);
    const { role, epoch, seq } = old.status();
    await Promise.all(nodes.map((node) => node.close()));
    return { heldUps, outcomes, reported, role, epoch, seq };
  };

  let isDone = false;
  const result = play().finally(() => (isDone = true));
  await Promise.all([result, runtime.runUntil(() => isDone)]);
  return result;
}

for (const stalled of [['b'], ['b', 'c']]) {
  for (const stallMs of [600, 4_000]) {
    for (const seed of [1, 2, 3]) {
      const sent = await run(seed, stalled, stallMs, true);
      assert(sent.heldUps > 0, 'no replica was held up');
      assert.deepEqual(sent, await run(seed, stalled, stallMs, false));
      const failed = sent.outcomes.filter((outcome) => outcome !== 'written');
      console.log(
        `${stalled.join()} stalled for ${String(stallMs)} ms: ${String(sent.heldUps)} messages changed nothing; failed writes: ${failed.join() || 'none'}; reported: ${sent.reported.join().slice(0, 200) || 'nothing'}`,
      );
    }
  }
}
