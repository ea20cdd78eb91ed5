// Uses every browser-safe package, and returns results that must be the same on every platform.
import { createRing, plan } from '@quorate/hash-ring';
import { createHlc, createVectorClock, decodeHlc, encodeHlc } from '@quorate/logical-clocks';
import { describeError, eventChannel, randomId, sleep, systemRuntime } from '@quorate/runtime';
import { coalesce, isIdentifier } from '@quorate/runtime/internal';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { Cluster } from '../../docs/.vitepress/playground/cluster.js';

export async function results(): Promise<unknown> {
  const ring = createRing(['a', 'b', { id: 'ü', weight: 2 }]);
  const runtime = createVirtualRuntime();
  await Promise.all([sleep(runtime, 50), runtime.advance(50), sleep(systemRuntime, 0)]);
  const time = encodeHlc(createHlc({ node: '二', runtime }).now());
  const bytes = new ByteWriter(1)
    .u8(0)
    .u16(515)
    .u64(2 ** 50)
    .f64(0.1)
    .string('abc')
    .string('äö')
    .finish();
  const reader = new ByteReader(bytes.subarray(1));
  const events: unknown[] = [];
  const channel = eventChannel<number>('test', 'portable');
  const stop = channel.subscribe((one) => events.push(one, channel.active));
  channel.publish(1);
  stop();
  channel.publish(2);
  const batchSize = coalesce((items: readonly number[]) => Promise.resolve(items.map(() => items.length)));
  return {
    owners: Array.from({ length: 100 }, (_, key) => ring.pick(`ключ ${key}`, 2)),
    moved: plan(ring, ring.with({ add: ['d'] })).movedFraction,
    clocks: [
      [...time],
      decodeHlc(time),
      createVectorClock({ node: 'a' })
        .tick()
        .compare(createVectorClock({ node: 'b' }).tick()),
    ],
    bytes: [[...bytes], reader.u16(), reader.u64(), reader.f64(), reader.string(), reader.string()],
    events: [events, channel.active],
    batches: await Promise.all([1, 2].map(batchSize)),
    texts: [
      randomId(runtime),
      describeError(new TypeError('x', { cause: 7 })),
      isIdentifier('ä'.repeat(128)),
    ],
    isRandom: systemRuntime.randomBytes(70_000).subarray(-100).some(Boolean),
    stories: ['raft', 'paxos', 'zab'].map(
      (name) => Cluster.replay(`${name}_7_900_300.kill.e_700.write.a`).story,
    ),
  };
}
