import { memoryStore, replicate } from '@quorate/replication-adapters';
import type { Runtime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { expect, it } from 'vitest';
import { ChangingDisk } from './changing-disk.js';

const KEYS = 400;

it.each(['primary', 'multi-primary', 'causal'] as const)(
  'in the mode %s, loops over a synchronous store let the event loop turn, although no timer fires',
  async (mode) => {
    const timers = createVirtualRuntime();
    /** Each entry that is read takes a millisecond. */
    let entries = 0;
    const runtime: Runtime = {
      now: () => timers.now(),
      monotonic: () => timers.monotonic() + entries,
      setTimer: (...call) => timers.setTimer(...call),
      random: () => timers.random(),
      randomBytes: (size) => timers.randomBytes(size),
    };
    async function mostEntriesPerTurn(work: () => Promise<unknown>): Promise<number> {
      let [most, before] = [0, entries];
      const note = (): void => void ([most, before] = [Math.max(most, entries - before), entries]);
      let next = setImmediate(function again() {
        note();
        next = setImmediate(again);
      });
      await work().finally(() => clearImmediate(next));
      note();
      return most;
    }
    const store = new ChangingDisk(memoryStore());
    const transport = createTransport(createMemoryNetwork({ runtime }).link('a'), { runtime });
    const start = () => replicate({ mode: mode as 'causal', members: ['a'], store, transport });
    const node = await start();
    await timers.advance(3_000);
    const watch = node.watch();
    await timers.advance(1);
    await Promise.all(Array.from({ length: KEYS }, (_, at) => node.write(`key/${at}`, at)));
    store.read = async (after) => {
      const page = await store.content.read(after, 100);
      entries += page.length;
      return page;
    };

    const scanning = await mostEntriesPerTurn(async () => {
      for await (const { value } of node.items({ limit: 10 })) if (value !== undefined) entries++;
    });
    const watching = await mostEntriesPerTurn(async () => {
      for await (const event of watch) if (event.type === 'write' && event.value === KEYS - 1) break;
    });
    await node.close();
    const starting = await mostEntriesPerTurn(async () => (await start()).close());
    expect(entries).toBeGreaterThan(4 * KEYS);
    expect([scanning, watching, starting].filter((most) => most > KEYS / 4)).toEqual([]);
  },
);
