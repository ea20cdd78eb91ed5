import { memoryStore, type PrimaryReplicated, replicate } from '@quorate/replication-adapters';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport, type Link, type Transport } from '@quorate/transport';

/** A group with default options in virtual time. Frames queue on the lines of a node that `mbit` names. */
export async function lineGroup(mode: 'primary' | 'causal', members: readonly string[], seed = 1) {
  const runtime = createVirtualRuntime({ seed });
  const network = createMemoryNetwork({ runtime, latencyMs: 20 });
  const stores = new Map(members.map((id) => [id, memoryStore()]));
  const running = new Map<string, { node: PrimaryReplicated<unknown>; transport: Transport }>();
  const mbit = new Map<string, number>();
  const frames: { readonly to: string; readonly bytes: number }[] = [];

  function linkOf(id: string): Link {
    const link = network.link(id);
    const send = link.send.bind(link);
    const freeAtMs = new Map<string, number>();
    link.send = (to, frame) => {
      frames.push({ to, bytes: frame.length });
      const rate = mbit.get(to) ?? mbit.get(id);
      if (rate === undefined) return send(to, frame);
      const [nowMs, copy] = [runtime.monotonic(), new Uint8Array(frame)];
      const dueMs = Math.max(nowMs, freeAtMs.get(to) ?? 0) + frame.length / (125 * rate);
      freeAtMs.set(to, dueMs);
      runtime.setTimer(dueMs - nowMs, () => void send(to, copy));
      return 'queued';
    };
    return link;
  }

  async function settled<T>(promise: Promise<T>): Promise<T> {
    let isDone = false;
    const end = (): void => void (isDone = true);
    promise.then(end, end);
    await runtime.runUntil(() => isDone);
    return promise;
  }

  async function start(id: string): Promise<void> {
    const transport = createTransport(linkOf(id), { runtime });
    const options = { members, transport, store: stores.get(id) ?? memoryStore(), onError: () => undefined };
    running.set(id, { transport, node: await settled(replicate({ mode: mode as 'primary', ...options })) });
  }

  async function stop(id: string): Promise<void> {
    const { node, transport } = running.get(id) ?? {};
    await settled(Promise.resolve(node?.close()).then(() => transport?.close()));
  }

  function at(id: string): PrimaryReplicated<unknown> {
    const { node } = running.get(id) ?? {};
    if (node === undefined) throw new Error(`${id} has never run`);
    return node;
  }

  const primary = () => members.find((id) => at(id).status().role === 'primary');
  for (const id of members) await start(id);
  await runtime.advance(10_000);
  return { runtime, network, stores, mbit, frames, settled, start, stop, at, primary };
}
