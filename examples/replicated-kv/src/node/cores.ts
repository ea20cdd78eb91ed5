import { createPaxos, paxosCodec } from '@quorate/paxos-core';
import { createRaft, raftCodec } from '@quorate/raft-core';
import type { CoreStatus, Membership, NodeOptions } from '@quorate/replicated-log';
import type { KvAnswer, KvQuery, KvResult } from '@quorate/replicated-log/kv';
import { createZab, zabCodec } from '@quorate/zab-core';

/** The part of a node's options that depends on the protocol. */
type CoreOptions = Pick<NodeOptions<unknown, CoreStatus, KvResult, KvQuery, KvAnswer>, 'core' | 'codec'>;

const group = 'replicated-kv';

/** Creates the core of each protocol for the node `id`. A node that has a log takes its members from there instead. */
const CORES = {
  raft: (id: string, membership: Membership): CoreOptions => ({
    core: (recovered, seed) => createRaft({ id, seed, membership, recovered }),
    codec: raftCodec({ group }),
  }),
  paxos: (id: string, membership: Membership): CoreOptions => ({
    core: (recovered, seed) => createPaxos({ id, seed, membership, recovered }),
    codec: paxosCodec({ group }),
  }),
  zab: (id: string, membership: Membership): CoreOptions => ({
    core: (recovered, seed) => createZab({ id, seed, membership, recovered }),
    codec: zabCodec({ group }),
  }),
};

/** The available protocols. They share one contract, so no other code here knows which one runs. */
export type CoreName = keyof typeof CORES;

export const CORE_NAMES = Object.keys(CORES) as CoreName[];

/** The options of `startNode` that depend on the protocol. */
export function coreOf(name: CoreName, id: string, membership: Membership): CoreOptions {
  return CORES[name](id, membership);
}

/** Whether there is a protocol of this name. */
export function isCoreName(name: string): name is CoreName {
  return Object.hasOwn(CORES, name);
}
