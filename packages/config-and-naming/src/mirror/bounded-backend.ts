import { numberOption, type Runtime } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import type { Backend, BackendCall, Entry } from '../contract.js';

/** Lets a backend's own deadline come first, because its error says more. In milliseconds. */
const HEAD_START_MS = 250;

/** Checks the option `timeoutMs`: the deadline of each call of a backend. */
export function timeoutOption(timeoutMs: number | undefined): number {
  return numberOption('timeoutMs', timeoutMs ?? 10_000, { min: 1 });
}

/** The time after which a watch without a message counts as silent, in milliseconds. */
export function silenceMs({ confirmMs = 5_000 }: Backend, timeoutMs: number): number {
  return confirmMs + timeoutMs + HEAD_START_MS;
}

/** The same backend with a deadline on each call, whether or not it has one of its own. */
export function boundedBackend(backend: Backend, runtime: Runtime, timeoutMs: number): Backend {
  const { name, capabilities, confirmMs } = backend;
  const inTime = <T>(what: string, call: BackendCall | undefined, work: (call: BackendCall) => Promise<T>) =>
    withDeadline(
      runtime,
      { timeoutMs: timeoutMs + HEAD_START_MS, what: `${what} ${name}`, signal: call?.signal },
      (signal) => work({ signal }),
    );
  return {
    name,
    capabilities,
    confirmMs,
    get: (prefix, call) => inTime('reading from', call, (bounded) => backend.get(prefix, bounded)),
    publish: (writes, call) => inTime('writing to', call, (bounded) => backend.publish(writes, bounded)),
    renew: (keys, ttlMs, call) =>
      inTime('a heartbeat to', call, (bounded) => backend.renew(keys, ttlMs, bounded)),
    watch: (prefix, after, call) => backend.watch(prefix, after, call),
  };
}

/** The entry of exactly this key. */
export async function entryOf(backend: Backend, key: string, call?: BackendCall): Promise<Entry | undefined> {
  return (await backend.get(key, call)).entries.find((one) => one.key === key);
}
