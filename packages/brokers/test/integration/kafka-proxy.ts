// A mock cluster behind a proxy that reads Kafka's frames, so that a test sees and disturbs what any client really sends.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { promisify } from 'node:util';
import { isolated } from '@quorate/testing';

const API = { produce: 0, metadata: 3, findCoordinator: 10 };
const HOST = '127.0.0.1';
/** The cluster makes four. Some partitioners differ only where the number is no power of two. */
export const PARTITIONS = 3;

/** Called before a frame of a produce is passed on. A hook that throws cuts the connection instead. */
interface ProduceHooks {
  readonly request?: (acks: number) => unknown;
  readonly answer?: () => unknown;
}

export async function kafkaProxy(hooks: ProduceHooks = {}) {
  const cluster = await isolated('kafka');
  const sockets: Socket[] = [];
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ host: HOST, port: Number(cluster.url.split(':')[1]), noDelay: true });
    sockets.push(near, far);
    const asked = new Map<number, number>();
    const requests = eachFrame(async (frame) => {
      asked.set(frame.readInt32BE(8), frame.readInt16BE(4));
      // The client's id and the transaction's id come before `acks`.
      if (frame.readInt16BE(4) === API.produce)
        await hooks.request?.(frame.readInt16BE(afterString(frame, afterString(frame, 12))));
      return frame;
    });
    const answers = eachFrame(async (frame) => {
      const api = asked.get(frame.readInt32BE(4));
      if (api === API.produce) await hooks.answer?.();
      // Clients go to the address that the server names.
      if (api === API.metadata || api === API.findCoordinator)
        frame.writeInt32BE(port, frame.indexOf(HOST) + HOST.length);
      return api === API.metadata ? withFewerPartitions(frame) : frame;
    });
    Promise.all([pipeline(near, requests, far), pipeline(far, answers, near)]).catch(() => {
      for (const socket of [near, far]) socket.destroy();
    });
  });
  await once(server.listen(0, HOST), 'listening');
  const { port } = server.address() as AddressInfo;
  const cut = (): void => {
    for (const socket of sockets.splice(0)) socket.destroy();
  };
  return {
    brokers: [`${HOST}:${port}`],
    /** A line for each record that the cluster has, in a format of `kcat`. */
    async stored(topic: string, format: string): Promise<string[]> {
      const flags = [
        '-C',
        '-e',
        '-m',
        '60',
        '-X',
        'fetch.wait.max.ms=10',
        '-b',
        cluster.url,
        '-t',
        topic,
        '-f',
        `${format}\n`,
      ];
      return (await promisify(execFile)('kcat', flags)).stdout.trimEnd().split('\n');
    },
    [Symbol.asyncDispose]: async (): Promise<void> => {
      server.close();
      cut();
      await cluster.stop();
    },
  };
}

/** A step of a pipeline that changes whole frames. Each begins with its length. */
export function eachFrame(change: (frame: Buffer) => Promise<Buffer>) {
  return async function* (chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    let rest = Buffer.alloc(0);
    for await (const chunk of chunks) {
      rest = Buffer.concat([rest, chunk]);
      while (rest.length >= 4 && rest.length >= 4 + rest.readInt32BE(0)) {
        const frame = rest.subarray(0, 4 + rest.readInt32BE(0));
        rest = rest.subarray(frame.length);
        yield await change(frame);
      }
    }
  };
}

const afterString = (frame: Buffer, at: number): number => at + 2 + Math.max(0, frame.readInt16BE(at));

/** Hides the last partition of each topic in an answer to Metadata, version 2, of a cluster with one broker. */
function withFewerPartitions(frame: Buffer): Buffer {
  const PARTITION_BYTES = 26;
  // Passes over port, rack, the cluster's id, the controller and the number of topics.
  let at = afterString(frame, afterString(frame, frame.indexOf(HOST) + HOST.length + 4)) + 8;
  const parts = [frame.subarray(0, at)];
  while (at < frame.length) {
    const countAt = afterString(frame, at + 2) + 1;
    const count = frame.readInt32BE(countAt);
    const shown = Math.min(count, PARTITIONS);
    frame.writeInt32BE(shown, countAt);
    parts.push(frame.subarray(at, countAt + 4 + shown * PARTITION_BYTES));
    at = countAt + 4 + count * PARTITION_BYTES;
  }
  const shorter = Buffer.concat(parts);
  shorter.writeInt32BE(shorter.length - 4);
  return shorter;
}
