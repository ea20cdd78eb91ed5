import type { Backend, Snapshot } from '@quorate/config-and-naming';
import type { ReplicatedLog } from '@quorate/replicated-log';
import { numberOption, optionNames, randomId, type Runtime, systemRuntime } from '@quorate/runtime';
import { backendCapabilities } from '../../capabilities.js';
import { checkKeys, checkTtl, checkWrites } from '../../core/checked-writes.js';
import { type ConfigCommand, encode } from '../../core/log-format.js';
import { type ChangeSource, localChanges, watchChanges } from '../watch-changes.js';
import type { ConfigMachine, ConfigQuery, ConfigResult } from './config-machine.js';

/** A node of the log: what `startNode` of `@quorate/replicated-log` resolves with. */
export type ConfigLog = Pick<ReplicatedLog<ConfigResult, ConfigQuery, Snapshot>, 'propose' | 'read'>;

/**
 * Keeps configuration and registrations in a replicated log (raft, paxos or zab) whose nodes are the services themselves.
 * Everything that was acknowledged survives as long as a majority of the disks does. Without a majority, calls reject, and
 * watchers keep what they know.
 */
export function logBackend(options: {
  readonly log: ConfigLog;
  /** The machine that this node was started with. */
  readonly machine: ConfigMachine;
  /**
   * How often watchers ask a majority whether they have missed anything, in milliseconds.
   * @defaultValue 5_000
   */
  readonly confirmMs?: number | undefined;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}): Backend {
  optionNames('logBackend', options, { log: true, machine: true, confirmMs: true, runtime: true });
  const { log, machine, runtime = systemRuntime } = options;
  const confirmMs = numberOption('confirmMs', options.confirmMs ?? 5_000, { min: 1 });
  const call = (signal: AbortSignal | undefined) => (signal === undefined ? {} : { signal });
  const propose = (command: ConfigCommand, signal: AbortSignal | undefined): Promise<ConfigResult> =>
    log.propose(encode(command), call(signal));
  // A position is valid on this node until its next snapshot; elsewhere a watch begins with the whole state.
  const life = randomId(runtime);
  const history = (): string => `${life}-${String(machine.restores)}`;
  const source: ChangeSource = {
    runtime,
    bell: machine.bell,
    confirmMs,
    async read(prefix, after, { confirm, signal }) {
      // Asks a majority, so that this node has applied everything that was acknowledged by now.
      if (confirm) await log.read({ prefix: NOTHING }, 'linearizable', call(signal));
      return localChanges(machine, history(), prefix, after);
    },
  };
  return {
    name: 'replicated log',
    capabilities: backendCapabilities['replicated-log'],
    confirmMs,
    async get(prefix, { signal } = {}) {
      // Taken first: a snapshot during the read then costs a resync, and never hides one.
      const before = history();
      return { ...(await log.read({ prefix }, 'linearizable', call(signal))), history: before };
    },
    async publish(writes, { signal } = {}) {
      const result = await propose({ type: 'publish', writes: checkWrites(writes) }, signal);
      if (result.state === 'renewed') throw new TypeError('the log answered another command');
      return result;
    },
    async renew(keys, ttlMs, { signal } = {}) {
      const command = { type: 'renew', keys: checkKeys(keys), ttlMs: checkTtl(ttlMs) } as const;
      const result = await propose(command, signal);
      return result.state === 'renewed' ? result.keys : [];
    },
    watch: (prefix, after, options) => watchChanges(source, prefix, after, options),
  };
}

/** Below this prefix there is no key. */
const NOTHING = '\0';
