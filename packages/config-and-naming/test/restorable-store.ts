import { ConfigMachine, type ConfigLog, logBackend } from '@quorate/config-and-naming/replicated-log';
import type { Backend } from '@quorate/config-and-naming';
import type { Runtime } from '@quorate/runtime';

/** A durable store whose content can be saved and put back: the machine of a replicated log, without the replication. */
export function restorableStore(nowMs: () => number) {
  const machine = new ConfigMachine();
  const log = {
    propose: (data: Uint8Array) => Promise.resolve(machine.apply([{ data, timeMs: nowMs() } as never])[0]),
    read: (query: { prefix: string }) => Promise.resolve(machine.query(query)),
  } as ConfigLog;
  return {
    machine,
    connect: (runtime: Runtime): Backend => logBackend({ log, machine, runtime }),
    /** Takes a backup at once. */
    async backUp(): Promise<Uint8Array[]> {
      const chunks: Uint8Array[] = [];
      for await (const chunk of machine.snapshot()) chunks.push(chunk);
      return chunks;
    },
    restore: (chunks: readonly Uint8Array[]): Promise<void> =>
      machine.restore(
        (async function* read() {
          yield* await Promise.resolve(chunks);
        })(),
      ),
  };
}
