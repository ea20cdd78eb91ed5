// KafkaJS knows no version of the request Metadata that has the ids of topics, so this sends version 10 over its connections.
// The format is in https://kafka.apache.org/protocol#The_Messages_Metadata.
import type { TopicIds } from './client.js';

/** A node of the cluster as KafkaJS keeps it. */
export interface KafkajsNode {
  readonly versions: Readonly<Record<number, { readonly maxVersion: number } | undefined>> | null;
  readonly connectionPool: { send(call: object): Promise<unknown> };
  isConnected(): boolean;
}

const METADATA = { apiName: 'Metadata', apiKey: 3, apiVersion: 10 };
const ID_BYTES = 16;

/** Asks for the ids of these topics, and creates none. Servers before Kafka 2.8 have no ids. */
export async function readTopicIds(
  node: KafkajsNode | undefined,
  topics: readonly string[],
): Promise<TopicIds> {
  // A request would open the connection again, and nobody would close it.
  if (node?.isConnected() !== true) return [];
  if ((node.versions?.[METADATA.apiKey]?.maxVersion ?? 0) < METADATA.apiVersion) return [];
  const buffer = requestFor(topics);
  const ids = await node.connectionPool.send({
    // KafkaJS takes whatever has these two fields for one of its encoders.
    request: { ...METADATA, encode: () => ({ buf: buffer, buffer }) },
    response: { decode: idsIn, parse: (decoded: unknown) => decoded },
  });
  return ids as TopicIds;
}

const varintOf = (n: number): number[] => (n < 0x80 ? [n] : [(n & 0x7f) | 0x80, ...varintOf(n >>> 7)]);

function requestFor(topics: readonly string[]): Buffer {
  const [noTags, noId, noFlags] = [0, Buffer.alloc(ID_BYTES), [0, 0, 0]];
  const entries = topics.flatMap((topic) => {
    const name = Buffer.from(topic);
    return [...noId, ...varintOf(name.length + 1), ...name, noTags];
  });
  return Buffer.from([noTags, ...varintOf(topics.length + 1), ...entries, ...noFlags, noTags]);
}

function idsIn(answer: Buffer): TopicIds {
  let at = 0;
  const take = (bytes: number): Buffer => answer.subarray(at, (at += bytes));
  const varint = (): number => {
    const byte = answer.readUInt8(at++);
    return byte < 0x80 ? byte : (byte & 0x7f) + 0x80 * varint();
  };
  const length = (): number => Math.max(0, varint() - 1);
  const skipTags = (): void => {
    for (let left = varint(); left > 0; left--) {
      varint();
      take(varint());
    }
  };
  const each = (read: () => void): void => {
    for (let left = length(); left > 0; left--) {
      read();
      skipTags();
    }
  };
  const skipNode = (): void => {
    take(4); // id
    take(length() + 4); // host, port
    take(length()); // rack
  };
  const skipPartition = (): void => {
    take(14); // error, index, leader, epoch
    for (let lists = 3; lists > 0; lists--) take(4 * length()); // replicas: all, in sync, offline
  };
  const ids: TopicIds[number][] = [];
  skipTags();
  take(4); // throttle time
  each(skipNode);
  const cluster = take(length()).toString();
  take(4); // controller
  each(() => {
    const [error, name, id] = [take(2).readInt16BE(), take(length()), take(ID_BYTES)];
    if (error === 0 && id.some(Boolean))
      ids.push({ cluster, topic: name.toString(), id: id.toString('hex') });
    take(1); // is internal
    each(skipPartition);
    take(4); // authorized operations
  });
  return ids;
}
