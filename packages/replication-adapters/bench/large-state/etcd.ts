// The numbers of the fields are those of etcd's `rpc.proto`.
import type { ChildProcess } from 'node:child_process';
import { closeSync, fsyncSync, openSync, writeSync } from 'node:fs';
import { sleep, systemRuntime } from '@quorate/runtime';
import { ByteWriter } from '@quorate/runtime/bytes';
import { connectEtcdCalls, runProgram, startEtcdCluster } from '@quorate/testing/bench';
import { type Group, keyOf, KEYS_PER_WRITE, kill, type Member, PREFIX, VALUE_BYTES } from './group.js';

const value = Buffer.alloc(VALUE_BYTES, 1);

const portOf = ({ spawnargs }: ChildProcess): number =>
  Number(new URL(spawnargs[spawnargs.indexOf('--listen-client-urls') + 1] ?? '').port);

export async function startEtcd(folder: string): Promise<Group> {
  const { servers, port } = await startEtcdCluster(folder);
  const [leader, follower] = [true, false].map((leads) =>
    servers.find((server) => (portOf(server) === port) === leads),
  ) as [ChildProcess, ChildProcess];
  return {
    leader: await memberOf(leader),
    async term() {
      const answer = await fetch(`http://127.0.0.1:${port}/v3/maintenance/status`, {
        method: 'POST',
        body: '{}',
      });
      return Number(((await answer.json()) as { readonly raftTerm: string }).raftTerm);
    },
    async killFollower() {
      await kill(follower);
      return async () => {
        const server = runProgram('etcd', follower.spawnargs.slice(1));
        while (server.exitCode === null) {
          const member = await memberOf(server).catch(() => sleep(systemRuntime, 20));
          if (member !== undefined) return member;
        }
        throw new Error('etcd did not start again');
      };
    },
  };
}

async function memberOf(server: ChildProcess): Promise<Member> {
  const call = await connectEtcdCalls(portOf(server));
  const withKey = (key: string): ByteWriter => new ByteWriter().u8(0x0a).string(key);
  return {
    process: server,
    write(from) {
      // `TxnRequest { repeated RequestOp success = 2 }`, `RequestOp { PutRequest request_put = 2 }`
      const transaction = new ByteWriter();
      for (let at = from; at < from + KEYS_PER_WRITE; at++) {
        const put = withKey(keyOf(at)).u8(0x12).bytes(value).view();
        transaction.u8(0x12).bytes(new ByteWriter().u8(0x12).bytes(put).view());
      }
      return call('KV/Txn', transaction.finish());
    },
    // `RangeRequest { bytes key = 1; bytes range_end = 2; int64 limit = 3; bool serializable = 7 }`
    read: (level) =>
      call(
        'KV/Range',
        withKey(keyOf(0))
          .u8(0x38)
          .u8(Number(level === 'stale'))
          .finish(),
      ),
    page: () => call('KV/Range', withKey(PREFIX).u8(0x12).string(`${PREFIX}~`).u8(0x18).u8(10).finish()),
    async backup(path) {
      const file = openSync(path, 'w');
      await call('Maintenance/Snapshot', new Uint8Array(), (bytes) => writeSync(file, bytes));
      fsyncSync(file);
      closeSync(file);
    },
  };
}
