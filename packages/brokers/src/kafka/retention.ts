// Kafka deletes records by their age or size, whether a group has read them or not, and the clients then go on at the oldest
// that is left. Compaction and transactions leave gaps too, so only the oldest offset of the server tells a loss.
import { BrokerError, type ConsumeRequest } from '@quorate/brokers';
import type { Runtime } from '@quorate/runtime';
import { coalesce, settleWithin, withDeadline } from '@quorate/runtime/internal';
import {
  type KafkaClient,
  type KafkaOffset,
  type KafkaPartition,
  type KafkaPosition,
  partitionName,
} from './client.js';

/** The offsets from `from` to just before `offset`, which a member has not got. */
interface Gap extends KafkaOffset {
  readonly from: bigint;
}

/** What KafkaJS commits in place of an offset that is out of range. */
const RESET = -2n;

/** Reports the records that retention or the deletion of a topic has taken from a group, and partitions that were added. */
export class RetentionWatch {
  /** The offset below which losses were reported, by topic and partition. */
  readonly #reported = new Map<string, bigint>();
  /** The last offset that the group is known to have had, by topic and partition. The server deletes it with the topic. */
  readonly #committed = new Map<string, bigint>();
  /** The most partitions that each topic has had. */
  readonly #widths = new Map<string, number>();

  constructor(
    readonly client: KafkaClient,
    readonly request: Pick<ConsumeRequest, 'group' | 'failed'>,
    readonly runtime: Runtime,
    readonly timeoutMs: number,
  ) {}

  /** Looks whether the server still has the records at which the group goes on. An answer after `timeoutMs` still counts. */
  async checkCommitted(
    topics: readonly string[],
    failed: (error: unknown) => void = () => undefined,
  ): Promise<void> {
    const read = async (topic: string): Promise<KafkaOffset[]> => {
      const positions = (await this.client.positions?.(this.request.group, topic)) ?? [];
      this.#checkWidth(topic, positions.length);
      for (const one of positions) if (one.committed >= 0n) this.#report(one, one.committed, one.oldest);
      return positions.map((one) => ({ ...one, offset: one.committed }));
    };
    const checks = [...new Set(topics)].map((topic) => this.keepsOffsets(read(topic)).catch(failed));
    await settleWithin(this.runtime, this.timeoutMs, Promise.all(checks));
  }

  /** Notes an offset that the server has confirmed. */
  noteCommitted(one: KafkaOffset): void {
    if (one.offset > 0n) this.#committed.set(partitionName(one), one.offset);
  }

  /** Whether the answer to a request that was just sent has all offsets that the group had. Rejects if the request does. */
  async keepsOffsets(answer: Promise<readonly KafkaOffset[]>): Promise<boolean> {
    const known = new Map(this.#committed);
    const offsets = await answer;
    for (const one of offsets) this.noteCommitted(one);
    const gone = offsets.filter((one) => one.offset < 0n && known.has(partitionName(one)));
    const positions = await this.#positions(
      gone.filter(({ offset }) => offset === RESET).map(({ topic }) => topic),
    );
    const topics = new Set<string>();
    for (const one of gone) {
      const name = partitionName(one);
      const oldest = positions.find((other) => partitionName(other) === name)?.oldest ?? 0n;
      this.#committed.delete(name);
      // That was retention, which has a report of its own.
      if (oldest > (known.get(name) ?? 0n)) continue;
      this.#reported.delete(name);
      topics.add(one.topic);
    }
    for (const topic of topics)
      this.request.failed(
        new BrokerError(
          'MESSAGES_LOST',
          `Kafka has forgotten the offsets of group ${JSON.stringify(this.request.group)} in ${JSON.stringify(topic)}, and the ` +
            'group starts at the oldest record. If the topic was deleted, publish its unread messages again, and see timestampIdsFrom',
        ),
      );
    return topics.size === 0;
  }

  /** Looks why a record came where the offset `expected` was next. */
  checkGap({ topic, partition, offset }: KafkaOffset, expected: bigint): void {
    void this.#checkGaps({ topic, partition, offset, from: expected });
  }

  readonly #checkGaps = coalesce<Gap, undefined>(async (gaps) => {
    const positions = await this.#positions(gaps.map(({ topic }) => topic));
    for (const gap of gaps) {
      const position = positions.find((one) => one.topic === gap.topic && one.partition === gap.partition);
      if (position !== undefined && position.oldest >= gap.offset) this.#report(gap, gap.from, gap.offset);
      else if (position !== undefined) this.#report(gap, gap.from, position.oldest);
    }
    return [];
  });

  async #positions(topics: readonly string[]): Promise<KafkaPosition[]> {
    const limit = { timeoutMs: this.timeoutMs, what: 'reading the oldest offsets' };
    const read = (topic: string): Promise<readonly KafkaPosition[]> =>
      withDeadline(
        this.runtime,
        limit,
        async () => (await this.client.positions?.(this.request.group, topic)) ?? [],
      ).catch((error: unknown) => {
        this.request.failed(error);
        return [];
      });
    return (await Promise.all([...new Set(topics)].map(read))).flat();
  }

  #checkWidth(topic: string, width: number): void {
    const known = this.#widths.get(topic) ?? 0;
    if (width <= known) return;
    this.#widths.set(topic, width);
    if (known === 0) return;
    this.request.failed(
      new BrokerError(
        'PARTITIONS_ADDED',
        `${JSON.stringify(topic)} has grown from ${known} to ${width} partitions, so new messages of a key may pass those that ` +
          `group ${JSON.stringify(this.request.group)} has not finished. Before you add partitions, pause the senders until no group lags`,
      ),
    );
  }

  #report({ topic, partition }: KafkaPartition, from: bigint, to: bigint): void {
    const name = `${topic}:${partition}`;
    const reported = this.#reported.get(name) ?? 0n;
    const first = from > reported ? from : reported;
    if (to <= first) return;
    this.#reported.set(name, to);
    this.request.failed(
      new BrokerError(
        'MESSAGES_LOST',
        `Kafka has deleted offsets ${first} to ${to - 1n} of partition ${partition} of ${JSON.stringify(topic)} before ` +
          `group ${JSON.stringify(this.request.group)} had finished them; raise retention.ms and retention.bytes of the topic`,
      ),
    );
  }
}
