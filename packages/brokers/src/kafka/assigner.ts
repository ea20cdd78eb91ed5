// KafkaJS and `@platformatic/kafka` deal out the topics of the group's leader, whatever the other members subscribe to: a topic that
// only they have is never read, and one that they lack stands still. These assigners have the name and the format of the clients'
// own, so that both can be in one group. The format is that of Kafka's consumer protocol, version 0.

/** The methods of the cluster of KafkaJS that an assigner calls. */
export interface Cluster {
  addMultipleTargetTopics(topics: string[]): Promise<void>;
  findTopicPartitionMetadata(topic: string): readonly { readonly partitionId: number }[];
}

interface Member {
  readonly memberId: string;
  readonly memberMetadata: Buffer;
}

/** An assigner of KafkaJS that deals out each topic among the members that subscribe to it. */
export function assignerBySubscription(name: string, cluster: Cluster): object {
  return {
    name,
    version: 0,
    protocol: ({ topics }: { topics: readonly string[] }) => ({ name, metadata: framed(topics.map(text)) }),
    async assign({ members }: { members: readonly Member[] }) {
      const wanted = members.map(({ memberId, memberMetadata }) => ({
        memberId,
        topics: topicsOf(memberMetadata),
      }));
      await cluster.addMultipleTargetTopics([...new Set(wanted.flatMap(({ topics }) => topics))]);
      const shares = deal(wanted, (topic) => cluster.findTopicPartitionMetadata(topic).length);
      return shares.map(({ memberId, partitions }) => ({
        memberId,
        memberAssignment: framed(
          [...partitions].map(([topic, ids]) =>
            Buffer.concat([text(topic), list(ids.map((id) => integer(4, id)))]),
          ),
        ),
      }));
    },
  };
}

/** The same as the `partitionAssigner` of `@platformatic/kafka`. */
export function platformaticAssigner(
  _leader: string,
  members: ReadonlyMap<string, { readonly topics?: readonly string[] }>,
  _topicsOfLeader: unknown,
  metadata: { readonly topics: ReadonlyMap<string, { readonly partitionsCount: number }> },
): object[] {
  const wanted = [...members].map(([memberId, { topics = [] }]) => ({ memberId, topics }));
  return deal(wanted, (topic) => metadata.topics.get(topic)?.partitionsCount ?? 0).map((share) => ({
    memberId: share.memberId,
    assignments: new Map([...share.partitions].map(([topic, partitions]) => [topic, { topic, partitions }])),
  }));
}

function deal(
  members: readonly { readonly memberId: string; readonly topics: readonly string[] }[],
  sizeOf: (topic: string) => number,
): { readonly memberId: string; readonly partitions: ReadonlyMap<string, number[]> }[] {
  const shares = members
    .toSorted((a, b) => (a.memberId < b.memberId ? -1 : 1))
    .map((member) => ({ ...member, partitions: new Map<string, number[]>() }));
  let turn = 0;
  for (const topic of new Set(shares.flatMap(({ topics }) => topics))) {
    const takers = shares.filter(({ topics }) => topics.includes(topic));
    const size = sizeOf(topic);
    for (let id = 0; id < size; id++) {
      const own = takers[turn++ % takers.length]?.partitions;
      own?.set(topic, [...(own.get(topic) ?? []), id]);
    }
  }
  return shares;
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
