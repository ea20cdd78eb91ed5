// KafkaJS deals out the topics of the group's leader, whatever the other members subscribe to: a topic that only they have
// is never read, and one that they lack stands still. This assigner has the name and the format of that one, so that
// both can be in one group. The format is that of Kafka's consumer protocol, version 0.

/** The methods of the cluster of KafkaJS that an assigner calls. */
interface Cluster {
  addMultipleTargetTopics(topics: string[]): Promise<void>;
  findTopicPartitionMetadata(topic: string): readonly { readonly partitionId: number }[];
}

interface Member {
  readonly memberId: string;
  readonly memberMetadata: Buffer;
}

const NAME = 'RoundRobinAssigner';

/** An entry of `partitionAssigners` that deals out each topic among the members that subscribe to it. */
export function assignerBySubscription({ cluster }: { readonly cluster: Cluster }): object {
  return {
    name: NAME,
    version: 0,
    protocol: ({ topics }: { topics: readonly string[] }) => ({
      name: NAME,
      metadata: framed(topics.map(text)),
    }),
    async assign({ members }: { members: readonly Member[] }) {
      const shares = members
        .toSorted((a, b) => (a.memberId < b.memberId ? -1 : 1))
        .map(({ memberId, memberMetadata }) => ({
          memberId,
          partitions: new Map(topicsOf(memberMetadata).map((topic): [string, number[]] => [topic, []])),
        }));
      const topics = [...new Set(shares.flatMap(({ partitions }) => [...partitions.keys()]))];
      await cluster.addMultipleTargetTopics(topics);
      let turn = 0;
      for (const topic of topics) {
        const takers = shares
          .map(({ partitions }) => partitions.get(topic))
          .filter((one) => one !== undefined);
        for (const { partitionId } of cluster.findTopicPartitionMetadata(topic))
          takers[turn++ % takers.length]?.push(partitionId);
      }
      return shares.map(({ memberId, partitions }) => ({
        memberId,
        memberAssignment: framed(
          [...partitions]
            .filter(([, ids]) => ids.length > 0)
            .map(([topic, ids]) => Buffer.concat([text(topic), list(ids.map((id) => integer(4, id)))])),
        ),
      }));
    },
  };
}

/** The topics of a subscription, which come first in all its versions. */
function topicsOf(metadata: Buffer): string[] {
  let at = 6;
  return Array.from({ length: metadata.readInt32BE(2) }, () => {
    const from = at + 2;
    at = from + metadata.readInt16BE(at);
    return metadata.toString('utf8', from, at);
  });
}

/** A version, a list, and no data of the user. */
function framed(items: readonly Buffer[]): Buffer {
  return Buffer.concat([integer(2, 0), list(items), integer(4, 0)]);
}

function list(items: readonly Buffer[]): Buffer {
  return Buffer.concat([integer(4, items.length), ...items]);
}

function text(value: string): Buffer {
  return Buffer.concat([integer(2, Buffer.byteLength(value)), Buffer.from(value)]);
}

function integer(bytes: number, value: number): Buffer {
  const buffer = Buffer.alloc(bytes);
  buffer.writeIntBE(value, 0, bytes);
  return buffer;
}
