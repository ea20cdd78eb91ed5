// The flags of `npm run chaos -- --replicas`.
import type { Programs } from '../bundle.js';
import { REPLICA_FAULTS, type ReplicaFaultName } from './faults.js';
import { MODES, STORES } from './node/protocol.js';
import { runReplicas } from './run.js';

export const FAULT_NAMES = Object.keys(REPLICA_FAULTS) as ReplicaFaultName[];
export const REPLICAS_USAGE = `--replicas [--mode ${MODES.join('|')}] [--store ${STORES.join('|')}] [--mixed] [--seed N] [--runs N] [--faults a,b] [--warnings]`;

interface Flags {
  readonly mode?: string | undefined;
  readonly store?: string | undefined;
  readonly faults?: string | undefined;
  readonly mixed: boolean;
}

/** Checks the flags, and returns the function that starts the run of a seed. */
export function replicasCommand(flags: Flags, refuse: (problem: string) => never) {
  const oneOf = <T extends string>(what: string, given: string, names: readonly T[]): T =>
    names.find((name) => name === given) ?? refuse(`${what} ${given} is unknown`);
  const { mixed } = flags;
  const mode = oneOf('--mode', flags.mode ?? 'primary', MODES);
  const store = oneOf('--store', flags.store ?? 'sqlite', STORES);
  const faults = flags.faults?.split(',').map((name) => oneOf('the fault', name, FAULT_NAMES)) ?? FAULT_NAMES;
  const hasStore = mode !== 'consensus';
  if (!hasStore && flags.store !== undefined)
    refuse('--mode consensus keeps its log in files, and takes no --store');

  const words = [`--mode ${mode}`];
  if (hasStore) words.push(`--store ${store}`);
  if (mixed) words.push('--mixed');
  if (flags.faults !== undefined) words.push(`--faults ${flags.faults}`);
  return (programs: Programs, seed: number) => {
    console.log(`npm run chaos -- --replicas ${words.join(' ')} --seed ${seed}`);
    return {
      subject: `${hasStore ? store : 'files'} in the mode ${mode}`,
      run: runReplicas({ programs, seed, mode, store, mixed, faults, log: console.log }),
    };
  };
}
