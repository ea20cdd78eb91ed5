// The parts that need other nodes: the three replicated logs, and each mode of replication. The patient is always node a.
import { createMemoryLog, type LogStorage } from '@quorate/durable-log';
import { startNode } from '@quorate/replicated-log';
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { memoryStore, replicate, type Replicated } from '@quorate/replication-adapters';
import { abortable } from '@quorate/runtime';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { PROTOCOLS } from '../../../packages/distributed-lock/test/log-nodes.js';
import type { Patient, Stage, StuckRow } from '../../silence/stuck-days.js';

const IDS = ['a', 'b', 'c'];
const MODES = ['primary', 'quorum', 'multi-primary', 'causal'] as const;

/** What goes wrong with a disk on the bad day, and at which nodes. Without one, node a loses both others. */
interface DiskFault {
  readonly at: readonly string[];
  readonly write: (stage: Stage) => Promise<void>;
}

const hangingAt = (...at: string[]): DiskFault => ({ at, write: ({ hang }) => hang() });
const fullAt = (...at: string[]): DiskFault => ({
  at,
  write: ({ isBad }) =>
    isBad()
      ? Promise.reject(Object.assign(new Error('no space left'), { code: 'ENOSPC' }))
      : Promise.resolve(),
});

function world(stage: Stage, fault: DiskFault | undefined) {
  const { runtime, tell, defer } = stage;
  const network = createMemoryNetwork({ runtime, latencyMs: 1 });
  const others = (change: 'sever' | 'restore') => () => {
    if (fault === undefined) for (const id of ['b', 'c']) network[change]('a', id);
  };
  return {
    faults: { spoil: others('sever'), cure: others('restore') },
    /** The options that every node has. */
    of: async (id: string) => {
      const transport = createTransport(network.link(id), { runtime });
      defer(() => transport.close({ drainMs: 0 }));
      await transport.start();
      return { transport, onError: id === 'a' ? tell : () => undefined };
    },
    disk: <Disk extends object>(id: string, disk: Disk, method: keyof Disk): Disk =>
      new Proxy(disk, {
        get(target, name) {
          const member: unknown = Reflect.get(target, name);
          if (typeof member !== 'function') return member;
          const call = member.bind(target) as (...args: unknown[]) => unknown;
          if (name !== method || fault?.at.includes(id) !== true) return call;
          return (...args: unknown[]) => fault.write(stage).then(() => call(...args));
        },
      }),
  };
}

function patient(part: Pick<Patient, 'health'>, write: () => Promise<unknown>): Patient {
  let done = 0;
  return { health: () => part.health(), work: () => write().then(() => done++), done: () => done };
}

async function startLog(stage: Stage, protocol: keyof typeof PROTOCOLS, fault: DiskFault | undefined) {
  const { faults, of, disk } = world(stage, fault);
  const { create, codec } = PROTOCOLS[protocol] as (typeof PROTOCOLS)['raft'];
  const start = async (id: string) => {
    const node = await startNode({
      ...(await of(id)),
      core: (recovered, seed) => create({ id, seed, recovered, membership: { voters: IDS, learners: [] } }),
      codec,
      storage: disk<LogStorage>(id, createMemoryLog(), 'write'),
      stateMachine: new KvMachine(),
    });
    stage.defer(() => node.close({ drainMs: 0 }));
    return node;
  };
  const [node] = await Promise.all([start('a'), start('b'), start('c')]);
  return { node, faults };
}

const log = (protocol: keyof typeof PROTOCOLS, fault?: DiskFault) => async (stage: Stage) => {
  const { node, faults } = await startLog(stage, protocol, fault);
  const client = createKvClient(node);
  return { ...patient(node, () => client.put('key', 'value')), ...faults };
};

const consensus = (fault?: DiskFault) => async (stage: Stage) => {
  const { node, faults } = await startLog(stage, 'raft', fault);
  const replica = await replicate<number>({ mode: 'consensus', log: node, runtime: stage.runtime });
  return { ...patient(replica, () => replica.write('key', 1)), ...faults };
};

const group =
  (mode: (typeof MODES)[number], fault?: DiskFault, more: (id: string) => object = () => ({})) =>
  async (stage: Stage) => {
    const { faults, of, disk } = world(stage, fault);
    const start = async (id: string): Promise<Replicated<number>> => {
      const store = disk(id, memoryStore(), 'append');
      const options = { ...({ mode } as { mode: 'causal' }), ...(await of(id)), ...more(id) };
      const node = await replicate<number>({ ...options, members: IDS, store });
      stage.defer(() => node.close({ drainMs: 0 }));
      return node;
    };
    const [node] = await Promise.all([start('a'), start('b'), start('c')]);
    return { ...patient(node, () => node.write('key', 1)), ...faults };
  };

const LEASE = { fence: 1, signal: new AbortController().signal, release: () => Promise.resolve() };
const MINORITY = { day: 'it is in a minority', withinMs: 5_000, told: 'once' } as const;
const NO_LEADER = { ...MINORITY, cause: /cannot reach b, c/, becomes: 'stalled' } as const;
const DISKS_HANG = {
  day: 'all disks hang',
  withinMs: 11_000,
  cause: /LOG_STALLED/,
  becomes: 'stalled',
  told: 'once',
} as const;
const OWN_DISK = {
  day: 'its disk is full',
  withinMs: 2_000,
  cause: /no space left/,
  becomes: 'stalled',
} as const;
const OTHER_DISKS = { day: 'the disks of the others are full', becomes: 'degraded' } as const;

export const rows: StuckRow[] = [
  ...(['raft', 'paxos', 'zab'] as const).flatMap((protocol): StuckRow[] => {
    const part = `ReplicatedLog with ${protocol}`;
    return [
      { ...NO_LEADER, part, start: log(protocol) },
      { ...DISKS_HANG, part, start: log(protocol, hangingAt(...IDS)) },
    ];
  }),
  {
    ...OWN_DISK,
    part: 'ReplicatedLog with raft',
    cause: /STORAGE_FAILED/,
    told: 'once',
    needsRestart: true,
    start: log('raft', fullAt('a')),
  },
  { ...NO_LEADER, part: 'Replica, consensus', start: consensus() },
  { ...DISKS_HANG, part: 'Replica, consensus', start: consensus(hangingAt(...IDS)) },
  ...MODES.flatMap((mode): StuckRow[] => {
    const part = `Replica, ${mode}`;
    const goesOnAlone = mode === 'causal' || mode === 'multi-primary';
    return [
      {
        ...MINORITY,
        part,
        cause: mode === 'primary' ? /reaches 1 of 3/ : /cannot reach b, c/,
        becomes: goesOnAlone ? 'degraded' : 'stalled',
        start: group(mode),
      },
      { ...OWN_DISK, part, told: 'each', start: group(mode, fullAt('a')) },
    ];
  }),
  {
    ...OTHER_DISKS,
    part: 'Replica, quorum',
    withinMs: 5_000,
    cause: /UNKNOWN_OUTCOME/,
    told: 'caller',
    start: group('quorum', fullAt('b', 'c')),
  },
  {
    ...OTHER_DISKS,
    part: 'Replica, primary, asynchronous',
    withinMs: 11_000,
    cause: /REPLICAS_BEHIND/,
    told: 'once',
    start: group('primary', fullAt('b', 'c'), (id) => ({
      ack: 'async',
      // Only node a ever gets the lease.
      lease: (signal: AbortSignal) =>
        id === 'a' ? Promise.resolve(LEASE) : abortable(new Promise(() => undefined), signal),
    })),
  },
];
