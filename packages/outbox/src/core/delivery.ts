import { hasTopic, type TopicSet } from './topics.js';

/** A publisher's answer for one message. */
export type PublishOutcome =
  /** It has arrived safely at its destination. */
  | 'published'
  /** It was not tried, for instance because an earlier message of its key failed. Costs no attempt. */
  | 'skipped'
  /**
   * It failed, or its outcome is not known. `retryAfterMs` is the least delay before the next attempt; with `Infinity` there
   * is none, and the message becomes a dead letter.
   */
  | { readonly failed: unknown; readonly retryAfterMs?: number };

/** The fields of a message that the core needs. */
export interface Deliverable {
  readonly topic: string;
  readonly key: string;
  readonly keyHash: number;
  readonly partition: number;
  /** Higher ones come first. */
  readonly priority: number;
  readonly seq: number;
  /** Failed attempts before this one. */
  readonly attempts: number;
  /** Whether it was published without a key, so that no later message waits for it. */
  readonly alone: boolean;
}

/** The policy for failures. */
export interface RetryPolicy {
  /** Attempts in all before a message is given up. May be infinite. */
  readonly maxAttempts: number;
  /** Whether a key goes on after one of its messages was given up. */
  readonly afterDead: 'block-key' | 'continue-key';
  /** The delay before the next attempt, for a message that has failed `attempts` times. */
  delayMs(attempts: number): number;
}

/** The next step for a message. */
export type Verdict =
  /** Delete it. */
  | { readonly do: 'ack' }
  /** Leave it as it is; it will be fetched again. */
  | { readonly do: 'release' }
  /** Block its key for a while, and count the attempt unless it `isFree`. */
  | { readonly do: 'retry'; readonly delayMs: number; readonly error: unknown; readonly isFree?: true }
  /** Move it to the dead letters. */
  | { readonly do: 'bury'; readonly blockKey: boolean; readonly error: unknown };

/** The least pause before a message is tried again whose work never began. */
export const NOT_BEGUN_PAUSE_MS = 1_000;

/** The failed attempts of a message after a verdict on a failure. */
export function attemptsAfter({ attempts }: Deliverable, verdict: Verdict): number {
  return verdict.do === 'retry' && verdict.isFree === true ? attempts : attempts + 1;
}

const ACK: Verdict = { do: 'ack' };
const RELEASE: Verdict = { do: 'release' };

/**
 * Turns the outcomes of a call into verdicts, each message once. For each key only the first failure counts: later
 * messages of the key in the same call wait for it, unless the publisher did publish them.
 */
export class CallJudge<M extends Deliverable> {
  readonly #policy: RetryPolicy;
  readonly #failedKeys = new Set<string>();
  readonly #open: Set<M>;

  constructor(messages: readonly M[], policy: RetryPolicy) {
    this.#policy = policy;
    this.#open = new Set(messages);
  }

  /**
   * The verdict on `message`, or undefined if there is one already. Outcomes of a key come in its order. A failure that
   * `isFree` costs no attempt, as when the work never began. `exactDelayMs` takes the place of the backoff.
   */
  judge(message: M, outcome: PublishOutcome, isFree = false, exactDelayMs?: number): Verdict | undefined {
    if (!this.#open.delete(message)) return undefined;
    if (outcome === 'published') return ACK;
    if (outcome === 'skipped') return RELEASE;
    const key = orderKey(message);
    if (this.#failedKeys.has(key)) return RELEASE;
    this.#failedKeys.add(key);
    const attempts = message.attempts + 1;
    if (isFree) {
      const delayMs = exactDelayMs ?? Math.max(NOT_BEGUN_PAUSE_MS, this.#policy.delayMs(attempts));
      return { do: 'retry', delayMs, error: outcome.failed, isFree };
    }
    if (attempts >= this.#policy.maxAttempts || outcome.retryAfterMs === Number.POSITIVE_INFINITY) {
      const blockKey = this.#policy.afterDead === 'block-key' && !message.alone;
      return { do: 'bury', blockKey, error: outcome.failed };
    }
    const delayMs = exactDelayMs ?? Math.max(outcome.retryAfterMs ?? 0, this.#policy.delayMs(attempts));
    return { do: 'retry', delayMs, error: outcome.failed };
  }

  /** The messages without a verdict, in order. */
  unjudged(): M[] {
    return [...this.#open];
  }
}

/** The scope of the order: two messages are in order if and only if their order keys are equal. */
export function orderKey(message: Pick<Deliverable, 'topic' | 'key'>): string {
  // Identifiers hold no control characters, so nothing else can be mistaken for the separator.
  return `${message.topic}\u0000${message.key}`;
}

/** The cutting of a page into calls of the publisher. */
export interface CallShape {
  /**
   * `page`: the whole page is one call. `key`: a call has messages of one key. `apart`: like `page`, but at most one
   * message of a key.
   */
  readonly callOf: 'page' | 'key' | 'apart';
  /**
   * The most messages in a call of `page` or `apart`. A longer page is divided between its keys.
   * @defaultValue Infinity
   */
  readonly maxPerCall?: number;
  /**
   * The most messages in a call for a single key, so that a few keys that hang cannot take all the room.
   * @defaultValue Infinity
   */
  readonly maxPerKey?: number;
  /**
   * Calls of `key` may be longer than that as long as fewer messages than this are in flight, so that a busy key needs few pages.
   * @defaultValue 0
   */
  readonly longCallsUpTo?: number;
  /**
   * The most messages in flight if several topics share that room, and otherwise `Infinity`.
   * @defaultValue Infinity
   */
  readonly sharedRoom?: () => number;
}

/** Of the room that the other topics leave, a topic does not take this part. */
const LEFT_FREE = 1 / 20;

/**
 * Messages in flight: handed out, and their verdicts not in the database yet.
 *
 * Invariant: of a key, only one call is in flight. A page that was read while a key was in flight may hold messages
 * that are already published and not yet deleted, so nothing of that key is taken from it.
 */
export class InFlight<M extends Deliverable> {
  readonly #shape: CallShape['callOf'];
  readonly #maxPerCall: number;
  readonly #maxPerKey: number;
  readonly #longCallsUpTo: number;
  readonly #sharedRoom: () => number;
  /** For handlers, each topic has its own keys. A publisher of batches has them all under ''. */
  readonly #perKey = new Map<string, Map<number, number>>();
  readonly #perPartition = new Map<number, number>();
  readonly #perTopic = new Map<string, number>();
  readonly #all = new Set<M>();

  constructor(shape: CallShape) {
    this.#shape = shape.callOf;
    this.#maxPerCall = shape.maxPerCall ?? Number.POSITIVE_INFINITY;
    this.#maxPerKey = Math.min(shape.maxPerKey ?? Number.POSITIVE_INFINITY, this.#maxPerCall);
    this.#longCallsUpTo = shape.callOf === 'key' ? (shape.longCallsUpTo ?? 0) : 0;
    this.#sharedRoom = shape.sharedRoom ?? (() => Infinity);
  }

  /** Whether the relay has several topics with handlers. */
  isShared(): boolean {
    return this.#sharedRoom() < Infinity;
  }

  /** The further messages that a topic may have in flight, so that one whose calls hang leaves room for the others. */
  shareOf(topic: string): number {
    const free = this.#sharedRoom() - this.messages;
    if (free === Infinity) return free;
    return Math.max(0, free - Math.floor(LEFT_FREE * (free + (this.#perTopic.get(topic) ?? 0))));
  }

  /** The number of messages in flight. */
  get messages(): number {
    return this.#all.size;
  }

  /** The messages in flight, as a live view. */
  get all(): ReadonlySet<M> {
    return this.#all;
  }

  /** The number of messages in flight, by topic. */
  get perTopic(): ReadonlyMap<string, number> {
    return this.#perTopic;
  }

  /** The number of messages in flight, by partition. */
  get perPartition(): ReadonlyMap<number, number> {
    return this.#perPartition;
  }

  /** Whether a call with the key of this message is in flight. */
  holdsKeyOf(message: M): boolean {
    return this.#keysOf(message).has(message.keyHash);
  }

  /** Hashes of the keys in flight. A page has to be read without those of its `topics`. */
  keyHashes(topics?: TopicSet): number[] {
    return [...this.#perKey].flatMap(([topic, keys]) =>
      topics === undefined || topic === '' || hasTopic(topics, topic) ? [...keys.keys()] : [],
    );
  }

  /**
   * Cuts a page into calls and counts their messages as in flight. Messages that failed before travel in a call of
   * their own key, so that one that makes the publisher throw does not keep failing its neighbours. The other messages
   * are left for a later page.
   */
  admit(page: readonly M[]): M[][] {
    const inOrder = page
      .filter((message) => !this.holdsKeyOf(message))
      .sort((a, b) => b.priority - a.priority || a.partition - b.partition || a.seq - b.seq);
    const together: M[] = [];
    const byKey = new Map<string, M[]>();
    const healthy = new Set<string>();
    let spare = this.#longCallsUpTo - this.messages;
    const shares = new Map<string, number>();
    for (const message of inOrder) {
      const share = shares.get(message.topic) ?? this.shareOf(message.topic);
      shares.set(message.topic, share - 1);
      if (share <= 0) continue;
      const key = orderKey(message);
      const own = byKey.get(key);
      if (own !== undefined) {
        const fits = own.length < this.#maxPerKey || (own[0]?.attempts === 0 && spare-- > 0);
        if (this.#shape !== 'apart' && fits) own.push(message);
      } else if (healthy.has(key)) {
        if (this.#shape === 'page') together.push(message);
      } else if (this.#shape === 'key' || message.attempts > 0) {
        byKey.set(key, [message]);
      } else {
        healthy.add(key);
        together.push(message);
      }
    }
    const calls = [...divide(together, this.#maxPerCall), ...byKey.values()];
    for (const call of calls) {
      for (const message of call) {
        this.#count(message, 1);
      }
    }
    return calls;
  }

  /** Takes messages out of flight: their verdicts are in the database, or are another relay's business. */
  settle(messages: Iterable<M>): void {
    for (const message of messages) this.#count(message, -1);
  }

  #keysOf({ topic }: M): Map<number, number> {
    const name = this.#shape === 'key' ? topic : '';
    return this.#perKey.getOrInsertComputed(name, () => new Map());
  }

  #count(message: M, by: 1 | -1): void {
    if (by > 0) this.#all.add(message);
    else this.#all.delete(message);
    add(this.#keysOf(message), message.keyHash, by);
    add(this.#perPartition, message.partition, by);
    add(this.#perTopic, message.topic, by);
  }
}

/** Makes calls of at most `most` messages, in their order, that share no key. A key keeps what does not fit into one. */
function divide<M extends Deliverable>(messages: M[], most: number): M[][] {
  if (messages.length <= most) return messages.length === 0 ? [] : [messages];
  const counts = new Map<number, number>();
  for (const { keyHash } of messages) add(counts, keyHash, 1);
  const calls: M[][] = [];
  const callOf = new Map<number, M[] | undefined>();
  let room = 0;
  for (const [keyHash, count] of counts) {
    if (count > room) {
      calls.push([]);
      room = most;
    }
    room -= count;
    callOf.set(keyHash, calls.at(-1));
  }
  for (const message of messages) {
    const call = callOf.get(message.keyHash);
    if (call !== undefined && call.length < most) call.push(message);
  }
  return calls;
}

function add<Key>(counts: Map<Key, number>, key: Key, by: number): void {
  const count = (counts.get(key) ?? 0) + by;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}
