// A member of a group on JetStream, which has a consumer for each topic of the group.
import { type ConsumeRequest, type LeaseRecord, type MemberPort, TopicLeases } from '@quorate/brokers';
import { onAbort, type Runtime, sleep } from '@quorate/runtime';
import { fromEnvelope } from '../driver/envelope.js';
import { FETCH_MS, type JetStreamConsumer, type JetStreamMessage, stopFetch } from './client.js';

/** The surroundings of a member. */
interface NatsGroup {
  readonly runtime: Runtime;
  readonly leaseMs: number;
  readonly record: LeaseRecord;
  readonly consumer: (topic: string) => Promise<JetStreamConsumer>;
  /** Sets the time after which JetStream delivers a message of the topic again. */
  readonly setAckWait: (topic: string, ms: number) => Promise<void>;
  readonly advice: () => string;
  readonly ping: () => Promise<unknown>;
  readonly declare: () => Promise<void>;
  readonly missing: () => Promise<readonly string[]>;
}

/** Small, because a fetch that comes before the redeliveries brings new messages, which then wait in memory. */
const COLLECT_BATCH = 32;
/** The time of a former member's messages is cut to this. JetStream needs a tenth of a second to notice. */
const RECLAIM_MS = 150;
/** A repetition can cross the acknowledgement of its message, so at least this many of those are remembered. */
const REMEMBERED = 4_096;
/** A stop waits this long for the fetch in flight, whose messages can then be given back. */
const LAST_FETCH_MS = 300;
/** A fetch that has not ended by then is looked for on the server. */
const OVERDUE_MS = FETCH_MS + 100;

/** The messages of one topic under one lease. */
class TopicReader {
  /** Messages that are not acknowledged, by their numbers in the stream. */
  readonly held = new Map<number, JetStreamMessage>();
  /** The ids of held messages that the subscription has got. The others came while it took none, or wait for earlier ones. */
  readonly #handed = new Map<number, string>();
  /** The ids of the latest messages that were acknowledged. */
  #done = new Map<number, string>();
  #doneBefore = new Map<number, string>();
  #turn: Promise<void> | undefined;

  constructor(
    readonly topic: string,
    readonly request: ConsumeRequest,
    readonly group: NatsGroup,
    /** Aborts when the lease has ended. */
    readonly signal: AbortSignal,
  ) {}

  /** Delivers until `open` aborts. */
  async receive(open: AbortSignal, answered?: () => void): Promise<void> {
    const { topics, ordered, room } = this.request;
    const consumer = await this.group.consumer(this.topic);
    let last = ordered ? await this.#collectPending(consumer, open) : 0;
    for (const message of this.#inOrder()) {
      await room();
      this.#hand(message, open);
    }
    while (!open.aborted) {
      const count = Math.ceil((await room()) / topics.length);
      open.throwIfAborted();
      const before = last;
      const messages = await consumer.fetch({ max_messages: count, expires: FETCH_MS });
      const ignore = onAbort(open, () => {
        this.group.runtime.setTimer(LAST_FETCH_MS, () => {
          stopFetch(messages);
        });
      });
      const overdue = this.group.runtime.setTimer(OVERDUE_MS, () => void endIfDropped(consumer, messages));
      try {
        for await (const message of messages) {
          const { deliverySequence } = message.info;
          if (ordered && deliverySequence !== last + 1) throw new Error('deliveries were lost on their way');
          last = deliverySequence;
          this.held.set(message.seq, message);
          this.#hand(message, open);
        }
      } finally {
        overdue.cancel();
        ignore();
      }
      // Fails if somebody has deleted the consumer, which a fetch does not tell.
      if (last === before) await consumer.info();
      answered?.();
    }
  }

  /**
   * Fetches until it holds every message that was delivered and never acknowledged, and returns the number of the last
   * delivery. JetStream redelivers them in any order and between newer ones, so none can be handled before all are here.
   */
  async #collectPending(consumer: JetStreamConsumer, signal: AbortSignal): Promise<number> {
    const { runtime, leaseMs } = this.group;
    let [fewest, fewestAtMs, isComing] = [Infinity, 0, false];
    for (;;) {
      signal.throwIfAborted();
      const { num_ack_pending: pending, delivered } = await consumer.info();
      const missing = pending - this.held.size;
      if (missing < fewest) [fewest, fewestAtMs] = [missing, runtime.monotonic()];
      // A message that stays away for three leases was deleted from the stream.
      if (missing <= 0 || runtime.monotonic() - fewestAtMs > 3 * leaseMs) return delivered.consumer_seq;
      if (!isComing) await this.#reclaim(signal);
      const count = Math.min(missing, COLLECT_BATCH);
      let repeated = 0;
      for await (const message of await consumer.fetch({ max_messages: count, expires: FETCH_MS })) {
        this.held.set(message.seq, message);
        // One that is done must not count as a pending one.
        if (this.#done.has(message.seq)) this.#hand(message, signal);
        if (message.seq <= (delivered.stream_seq ?? 0)) repeated++;
      }
      isComing = repeated === count;
    }
  }

  /** Ends the time of all pending messages, which are this member's now. A former one may not have given them back. */
  async #reclaim(signal: AbortSignal): Promise<void> {
    const { runtime, leaseMs, setAckWait } = this.group;
    try {
      await setAckWait(this.topic, RECLAIM_MS);
      await sleep(runtime, 2 * RECLAIM_MS, { signal });
    } finally {
      await setAckWait(this.topic, leaseMs);
    }
  }

  /** Delivers a message once. JetStream repeats one whose time is over, which a member with a shorter lease may have set. */
  #hand(message: JetStreamMessage, open: AbortSignal): void {
    const { seq } = message;
    if (open.aborted || !this.held.has(seq)) return;
    const received = fromEnvelope(message.data, this.topic);
    const { record } = received;
    // The number alone would not do: a stream that was deleted counts anew.
    const id = record.id === '' ? record.payload : record.id;
    if (this.#handed.get(seq) === id) return;
    const acknowledge = (): void => {
      // An answer after the time would settle the message for its next holder.
      if (this.signal.aborted || this.#handed.get(seq) !== id) return;
      message.ack();
      this.held.delete(seq);
      this.#handed.delete(seq);
      if (this.#done.size >= REMEMBERED)
        [this.#doneBefore, this.#done] = [this.#done, new Map<number, string>()];
      this.#done.set(seq, id);
    };
    this.#handed.set(seq, id);
    if ((this.#done.get(seq) ?? this.#doneBefore.get(seq)) === id) acknowledge();
    else
      this.request.deliver({
        ...received,
        signal: this.signal,
        acknowledge: () => this.#endOfTurn().then(acknowledge),
        redelivered: message.info.redelivered === true,
      });
  }

  /** The client writes to its socket in a microtask. Acknowledgements that wait for this share one write, instead of one each. */
  #endOfTurn(): Promise<void> {
    return (this.#turn ??= new Promise((resolve) => {
      process.nextTick(() => {
        this.#turn = undefined;
        resolve();
      });
    }));
  }

  #inOrder(): JetStreamMessage[] {
    return [...this.held.values()].sort((a, b) => a.seq - b.seq);
  }

  /** Gives back what is not acknowledged. */
  release(): void {
    for (const message of this.#inOrder()) message.nak();
    this.held.clear();
  }
}

/** NATS 2.9 drops a request without a word if a message comes just as it expires. The client would wait a second, and fail. */
async function endIfDropped(
  consumer: JetStreamConsumer,
  messages: AsyncIterable<JetStreamMessage>,
): Promise<void> {
  // The fetch itself tells of a server that does not answer.
  const info = await consumer.info().catch(() => undefined);
  if (info?.num_waiting === 0) stopFetch(messages);
}

/** The commands of one member of a group. */
export function natsMember(request: ConsumeRequest, group: NatsGroup): MemberPort {
  const { topics, ordered } = request;
  const leases = new TopicLeases(group.record, request, group.runtime);
  let readers: readonly TopicReader[] = [];

  return {
    get advice() {
      return group.advice();
    },
    lease: leases.lease,
    declare: group.declare,
    missing: group.missing,
    async receive(open, signal, answered) {
      // Deliveries under a lease that was lost are void, even if nobody else took the lease meanwhile.
      if (readers[0]?.signal !== signal)
        readers = topics.map((topic) => new TopicReader(topic, request, group, signal));
      const ended = new AbortController();
      const any = AbortSignal.any([open, ended.signal]);
      const readings = new Map<TopicReader, Promise<void>>();
      // The first failure ends the other topics.
      const fail = (error: unknown): void => {
        ended.abort(error);
      };
      const begin = (): void => {
        for (const reader of readers)
          if (!readings.has(reader) && (!ordered || leases.held.includes(reader.topic)))
            readings.set(reader, reader.receive(any, answered).catch(fail));
      };
      // Another member may have some of the topics, until it leaves.
      begin();
      while (readings.size < topics.length && !any.aborted) {
        await sleep(group.runtime, FETCH_MS / 4, { signal: any }).catch(() => undefined);
        begin();
      }
      await Promise.all(readings.values());
      ended.signal.throwIfAborted();
    },
    async keep() {
      for (const { held } of readers) for (const message of held.values()) message.working();
      // Those have no answer. The answer to a later request shows that they have arrived.
      if (!ordered) await group.ping();
    },
    release() {
      for (const reader of readers) reader.release();
      return Promise.resolve();
    },
  };
}
