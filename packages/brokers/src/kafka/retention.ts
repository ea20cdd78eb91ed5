// Kafka deletes records by their age or size, whether a group has read them or not, and the clients then go on at the oldest
// that is left. Compaction and transactions leave gaps too, so only the oldest offset of the server tells a loss.
import { BrokerError, type ConsumeRequest } from '@quorate/brokers';
import type { Runtime } from '@quorate/runtime';
import { coalesce, settleWithin, withDeadline } from '@quorate/runtime/internal';
import type { KafkaClient, KafkaOffset, KafkaPartition, KafkaPosition } from './client.js';

/** The offsets from `from` to just before `offset`, which a member has not got. */
interface Gap extends KafkaOffset {
  readonly from: bigint;
}

/** Reports the records that retention has taken from a group. Its calls never reject. */
export class RetentionWatch {
  /** The offset below which losses were reported, by topic and partition. */
  readonly #reported = new Map<string, bigint>();

  constructor(
    readonly client: KafkaClient,
    readonly request: Pick<ConsumeRequest, 'group' | 'failed'>,
    readonly runtime: Runtime,
    readonly timeoutMs: number,
  ) {}

  /** Looks whether the server still has the records at which the group goes on. An answer after `timeoutMs` still counts. */
  async checkCommitted(topics: readonly string[]): Promise<void> {
    const look = async (topic: string): Promise<void> => {
      for (const one of (await this.client.positions?.(this.request.group, topic)) ?? [])
        if (one.committed >= 0n) this.#report(one, one.committed, one.oldest);
    };
    // The topic may not exist yet, and the join tells of a server that is away.
    await settleWithin(this.runtime, this.timeoutMs, Promise.allSettled([...new Set(topics)].map(look)));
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
