import { shareIdentity } from '@quorate/runtime/internal';
import type { AppliedCommand, StateMachine } from '../contract.js';
import { ReplicatedLogError } from '../errors.js';

/**
 * Replaces the state machine on a witness: a node that votes and keeps the log, but is sent no commands. Proposals made
 * on a witness resolve with `undefined` once they are committed, and reads are refused.
 */
class WitnessMachine implements StateMachine<undefined, unknown, never> {
  static {
    shareIdentity(this, 'replicated-log#WitnessMachine');
  }

  apply(commands: readonly AppliedCommand[]): readonly undefined[] {
    return commands.map(() => undefined);
  }

  query(): never {
    throw new ReplicatedLogError('NO_STATE', 'a witness has no state to read; ask another node', {
      definite: true,
    });
  }

  async *snapshot(): AsyncGenerator<Uint8Array, void, undefined> {
    // A witness has no state.
  }

  restore(): Promise<void> {
    return Promise.resolve();
  }
}

/**
 * The state machine to start a witness with: a voter of the membership's `witnesses`, which keeps no state and cannot
 * lead. It helps to form a majority where there is no room for another full node. A node is a witness from when it
 * joins until it is removed. Its reads reject with `NO_STATE`, and it has no sessions.
 */
export function witnessMachine(): StateMachine<undefined, unknown, never> {
  return new WitnessMachine();
}

/** Whether a node was started as a witness. */
export function isWitnessMachine(machine: object): boolean {
  return machine instanceof WitnessMachine;
}
