// Kafka deletes records by their age or size, whether a group has read them or not, and a group's offsets with their topic.
//
// A client that goes back behind the group's offset is reported too. A coordinator that has just started may
// lack the offsets, so the member rejoins and asks once more before it reports.
import { BrokerError, type ConsumeRequest } from '@quorate/brokers';
import { type KafkaOffset, type KafkaPartition, type KafkaPosition, partitionName } from './client.js';

/** Reports what retention or the deletion of a topic has taken from a group, and partitions that were added. */
export class Losses {
  /** The offsets that the server did not have when it was asked for them. */
  readonly missed = new Map<string, KafkaOffset>();
  /** The last offset that the group is known to have had, by partition. */
  readonly #committed = new Map<string, KafkaOffset>();
  /** The offset below which losses were reported, by partition. */
  readonly #reported = new Map<string, bigint>();
  /** The most partitions that each topic has had. */
  readonly #widths = new Map<string, number>();
  readonly #group: string;

  constructor(readonly request: Pick<ConsumeRequest, 'group' | 'failed'>) {
    this.#group = `group ${JSON.stringify(request.group)}`;
  }

  /** Notes offsets that the server has confirmed. */
  noteCommitted(offsets: Iterable<KafkaOffset>): void {
    for (const one of offsets) if (one.offset > 0n) this.#committed.set(partitionName(one), one);
  }

  /** The last offset that the group is known to have had in a partition. */
  committedIn(place: KafkaPartition): bigint | undefined {
    return this.#committed.get(partitionName(place))?.offset;
  }

  /** Whether the answer to a request that was just sent has all offsets that the group had. */
  async keepsOffsets(answer: Promise<readonly KafkaOffset[]>, hasJoined: boolean): Promise<boolean> {
    const known = new Map(this.#committed);
    // The commit that follows this request would hide that the offsets were gone.
    const followsMiss = hasJoined && this.missed.size > 0;
    const offsets = await answer;
    if (followsMiss) this.confirmMissed(offsets);
    this.noteCommitted(offsets);
    const gone = offsets.flatMap((one) => (one.offset === -1n ? (known.get(partitionName(one)) ?? []) : []));
    for (const one of gone) this.missed.set(partitionName(one), one);
    for (const one of gone) this.#committed.delete(partitionName(one));
    return gone.length === 0;
  }

  /** A coordinator that has just started may answer from an old state. After a join, which it has to store, it cannot. */
  confirmMissed(afterJoin: readonly KafkaOffset[]): void {
    const gone = afterJoin.filter((one) => one.offset < (this.missed.get(partitionName(one))?.offset ?? -2n));
    for (const one of afterJoin) this.missed.delete(partitionName(one));
    for (const topic of new Set(gone.map((one) => one.topic))) this.#replaced(topic);
  }

  /** Reports that a client had to go back behind the group's offset. */
  wentBack(place: KafkaPartition): void {
    this.#committed.delete(partitionName(place));
    this.#replaced(place.topic);
  }

  /** Reports that a topic has another id than before. */
  recreated(topic: string, isRewound: boolean): void {
    for (const [name, one] of this.#committed) if (one.topic === topic) this.#committed.delete(name);
    this.#replaced(topic);
    if (isRewound) return;
    const message =
      `${JSON.stringify(topic)} was created again, and ${this.#group} may skip its first records, because a member left before it ` +
      "could set the group back. Stop the members, and reset the group's offsets in that topic to the earliest";
    this.request.failed(new BrokerError('MESSAGES_LOST', message));
  }

  #replaced(topic: string): void {
    for (const [name, one] of this.missed) if (one.topic === topic) this.missed.delete(name);
    for (const name of this.#reported.keys()) if (name.startsWith(`${topic}:`)) this.#reported.delete(name);
    const message =
      `Kafka has forgotten the offsets of ${this.#group} in ${JSON.stringify(topic)}, and the group starts at the oldest ` +
      'record. If the topic was deleted, publish its unread messages again';
    this.request.failed(new BrokerError('MESSAGES_LOST', message));
  }

  /** Reports the offsets from `from` to just before `to`, each of them once. */
  deleted(place: KafkaPartition, from: bigint, to: bigint): void {
    const reported = this.#reported.get(partitionName(place)) ?? 0n;
    const first = from > reported ? from : reported;
    if (from < 0n || to <= first) return;
    this.#reported.set(partitionName(place), to);
    const message =
      `Kafka has deleted offsets ${first} to ${to - 1n} of partition ${place.partition} of ${JSON.stringify(place.topic)} ` +
      `before ${this.#group} had finished them; raise retention.ms and retention.bytes of the topic`;
    this.request.failed(new BrokerError('MESSAGES_LOST', message));
  }

  checkWidth(topic: string, { length }: readonly KafkaPosition[]): void {
    const known = this.#widths.get(topic) ?? 0;
    if (length > known) this.#widths.set(topic, length);
    if (length <= known || known === 0) return;
    const message =
      `${JSON.stringify(topic)} has grown from ${known} to ${length} partitions, so new messages of a key may pass those ` +
      `that ${this.#group} has not finished. Before you add partitions, pause the senders until no group lags`;
    this.request.failed(new BrokerError('PARTITIONS_ADDED', message));
  }
}
