import { reportUnknownOptions } from '@quorate/runtime/internal';
import type { CoreStatus, Recovered } from '../contract.js';
import { HardState } from './hard-state.js';
import { LogNode } from './node.js';
import { checkNodeOptions, type NodeOptions } from './options.js';
import type { ReplicatedLog } from '../replicated-log.js';
import { SessionMachine } from '../session-machine.js';

/**
 * Starts a node of a replicated log: loads the storage, restores the state machine, and connects the core to the
 * transport. If the storage or the state machine throws, it closes the storage and rejects with that error. Like a
 * server, a node keeps the process alive until it stops.
 */
export async function startNode<M, S extends CoreStatus, R, Q, A>(
  options: NodeOptions<M, S, R, Q, A>,
): Promise<ReplicatedLog<R, Q, A, S>> {
  reportUnknownOptions('startNode', options, [
    'core',
    'codec',
    'transport',
    'storage',
    'stateMachine',
    'channel',
    'tickMs',
    'timeoutMs',
    'snapshotEntries',
    'snapshotBytes',
    'keepEntries',
    'snapshotChunkBytes',
    'snapshotChunkTimeoutMs',
    'maxWaiting',
    'maxWaitingBytes',
    'onError',
    'logger',
  ]);
  const checked = checkNodeOptions(options);
  const { storage, transport } = options;
  const loaded = await storage.load();
  try {
    const entries =
      loaded.last < loaded.first
        ? []
        : await storage.read(loaded.first, loaded.last + 1, Number.MAX_SAFE_INTEGER);
    const hardState = new HardState(storage, loaded.state);
    const recovered: Recovered = { loaded: { ...loaded, state: hardState.core }, entries };
    const machine = new SessionMachine(options.stateMachine);
    const snapshot = await storage.openSnapshot();
    if (snapshot !== undefined) await machine.restore(snapshot.chunks());
    const seed = Math.floor(transport.runtime.random() * 2 ** 48);
    const core = options.core(recovered, seed);
    return new LogNode(core, machine, options, checked, hardState, loaded.snapshot?.index ?? 0);
  } catch (error) {
    await storage.close();
    throw error;
  }
}
