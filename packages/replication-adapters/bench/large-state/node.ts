// One node with default options, in its own process: TCP, a log in files, Raft. It answers the calls of its parent.
import { readFileSync } from 'node:fs';
import { createFileLog } from '@quorate/durable-log/file';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { founding, startNode } from '@quorate/replicated-log';
import { createKvClient, KvMachine, kvTransaction } from '@quorate/replicated-log/kv';
import { backup, folderStorage } from '@quorate/replication-adapters/backup';
import { systemRuntime } from '@quorate/runtime';
import { createTransport } from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';
import { keyOf, KEYS_PER_WRITE, PREFIX, VALUE_BYTES } from './group.js';

/** The only argument, JSON from the parent process. */
export interface NodeArguments {
  readonly id: string;
  readonly ports: Readonly<Record<string, number>>;
  readonly directory: string;
}

const clocks = (): { ms: number; cpuMs: number } => ({
  ms: systemRuntime.monotonic(),
  cpuMs: Number.parseInt(readFileSync('/proc/thread-self/schedstat', 'latin1'), 10) / 1e6,
});
let [last, longest] = [clocks(), { ms: 0, cpuMs: 0 }];
function sample(): void {
  const now = clocks();
  longest = {
    ms: Math.max(longest.ms, now.ms - last.ms),
    cpuMs: Math.max(longest.cpuMs, now.cpuMs - last.cpuMs),
  };
  last = now;
  systemRuntime.setTimer(2, sample);
}
sample();

const { id, ports, directory } = JSON.parse(process.argv[2] ?? '') as NodeArguments;
const voters = Object.keys(ports);
const peers = Object.fromEntries(
  voters.filter((peer) => peer !== id).map((peer) => [peer, `127.0.0.1:${ports[peer]}`]),
);
const listen = { host: '127.0.0.1', port: ports[id] ?? 0 };
const auth = { secret: 'the secret of the benchmark' };
const transport = createTransport(
  createTcpLink({ clusterId: 'bench', auth, self: id, listen, peers, onError: () => undefined }),
);
const log = await startNode({
  core: (recovered, seed) => createRaft({ id, seed, recovered, membership: founding(voters) }),
  codec: raftCodec({ group: 'bench' }),
  transport,
  storage: createFileLog({ directory }),
  stateMachine: new KvMachine(),
});
await transport.start();

const kv = createKvClient(log);
/** Its first byte makes it a value of the replicated store. */
const value = Buffer.alloc(VALUE_BYTES, 1);
const calls = {
  write: (from: number) =>
    log.propose(
      kvTransaction(
        Array.from({ length: KEYS_PER_WRITE }, (_, at) => ({ type: 'put', key: keyOf(from + at), value })),
      ),
    ),
  read: async (level: 'stale' | 'linearizable') => (await kv.get(keyOf(0), { level }))?.version,
  page: async () => (await kv.list(PREFIX, { limit: 10 })).length,
  backup: (path: string) => backup(log, folderStorage(path)),
  snapshot: () => log.snapshot(),
  status: () => ({ leader: log.status().leader, term: log.status().term }),
  pause() {
    const found = longest;
    longest = { ms: 0, cpuMs: 0 };
    return found;
  },
};

/** The names of the calls. */
export type CallName = keyof typeof calls;

process.on('message', ({ n, name, argument }: { n: number; name: CallName; argument: never }) => {
  Promise.resolve(calls[name](argument)).then(
    (answer) => process.send?.({ n, answer }),
    (error: unknown) => process.send?.({ n, error: String(error) }),
  );
});
process.on('disconnect', () => process.exit());
process.send?.({});
