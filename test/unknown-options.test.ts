// A function that a release let take any option warns of an unknown one, and goes on.
import { setImmediate } from 'node:timers/promises';
import { memoryBroker } from '@quorate/brokers';
import { createLocks } from '@quorate/distributed-lock';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import { createMemoryLog } from '@quorate/durable-log';
import { createRing } from '@quorate/hash-ring';
import { memoryStore } from '@quorate/tcc-saga';
import { createMemoryNetwork } from '@quorate/transport';
import { expect, it, onTestFinished } from 'vitest';

it.each<[string, (options: object) => unknown]>([
  ['createLocks', (options) => createLocks(memoryBackend(), options).close()],
  ['createMemoryLog', createMemoryLog],
  ['createMemoryNetwork', createMemoryNetwork],
  ['createRing', (options) => createRing(['a'], options)],
  ['memoryBroker', memoryBroker],
  ['memoryStore', memoryStore],
])('%s warns once of an option that it does not have', async (name, make) => {
  const warnings: string[] = [];
  const note = ({ message }: Error): void => void warnings.push(message);
  process.on('warning', note);
  onTestFinished(() => void process.off('warning', note));
  for (const options of [{ unset: undefined }, { leasMs: 1 }, { leasMs: 2 }]) await make(options);
  await setImmediate();
  expect(warnings).toEqual([
    expect.stringContaining(`OPTION_IGNORED: leasMs has no effect: ${name} has no such option`),
  ]);
});
