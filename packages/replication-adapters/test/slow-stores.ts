import { errorCode, sleep } from '@quorate/runtime';
import { virtualGroup } from './virtual-group.js';

type Call = 'append' | 'read' | 'get' | 'truncate';

/** A group that has formed, with ways to slow down or break its stores and to write at a steady rate. */
export async function loadedGroup(mode: string, links: Parameters<typeof virtualGroup>[2] = {}) {
  const group = await virtualGroup({ mode }, undefined, links);
  const { runtime } = group;
  await runtime.advance(10_000);
  const source = mode === 'primary' ? await group.primary() : 'a';
  const [other = '', slow = ''] = group.members.filter((id) => id !== source);

  /** Runs `hook` before each such call to a node's store, until the returned function is called. */
  function before(id: string, call: Call, hook: (...args: unknown[]) => unknown): () => void {
    const disk = group.disk(id) as unknown as Record<Call, (...args: unknown[]) => Promise<unknown>>;
    const plain = disk[call];
    disk[call] = async (...args) => {
      await hook(...args);
      return plain(...args);
    };
    return () => {
      disk[call] = plain;
    };
  }

  /** Makes calls without waiting for their answers. */
  function steady(perSecond: number, call: (count: number) => Promise<unknown>) {
    const load = { isOn: true, sent: 0, failed: 0 };
    void (async () => {
      while (load.isOn) {
        for (let at = 0; at < perSecond / 5; at++) call(load.sent++).catch(() => load.failed++);
        await sleep(runtime, 200);
      }
    })();
    return load;
  }

  return {
    ...group,
    source,
    other,
    slow,
    before,
    steady,
    delay: (id: string, call: Call, ms: number) => before(id, call, () => sleep(runtime, ms)),
    fail: (id: string, call: Call) => before(id, call, () => Promise.reject(new Error('the disk is broken'))),
    fill: (count: number, bytes = 10) =>
      group.settled(
        Promise.all(
          Array.from({ length: count }, (_, at) => group.at(source).write(`old/${at}`, 'x'.repeat(bytes))),
        ),
      ),
    /** The status of a node, with the code of its error unless it is working. */
    health: (id: string): string => {
      const { status, lastError } = group.at(id).health();
      return status === 'working' ? status : `${status} ${String(errorCode(lastError))}`;
    },
  };
}
