// One record for each ordered group says which member receives which topics. It stands where earlier releases keep the
// token of their one receiving member: they take it for somebody's token, and a token counts here as holding all topics.
import type { Runtime } from '@quorate/runtime';

/** The place of a group's record on the server. A record that is missing or has expired is the empty text. */
export interface LeaseRecord {
  readonly read: (signal?: AbortSignal) => Promise<string>;
  /** Stores `next` for `forMs` milliseconds if the record is still `expected`, and returns whether it was. */
  readonly swap: (expected: string, next: string, forMs: number, signal?: AbortSignal) => Promise<boolean>;
}

interface Holder {
  readonly token: string;
  readonly topics: readonly string[];
  readonly leaseMs: number;
  /** Changes with each renewal. */
  readonly renewal: number;
}

const MARK = 'topics-1:';
/** A swap fails only if another member's succeeded, and each renews three times in a lease. */
const MAX_SWAPS = 50;

/**
 * The topics that one member of an ordered group may receive: those of its own that no other member holds. It takes all
 * of them at once, so members with the same topics never divide them.
 */
export class TopicLeases {
  readonly #record: LeaseRecord;
  readonly #wanted: readonly string[];
  readonly #runtime: Runtime;
  /** When each other holder's last renewal was first seen. A lease later it has ended, whatever the clocks say. */
  #seen = new Map<string, { readonly renewal: number; readonly atMs: number }>();
  #held: readonly string[] = [];
  #renewals = 0;

  constructor(record: LeaseRecord, topics: readonly string[], runtime: Runtime) {
    this.#record = record;
    this.#wanted = topics;
    this.#runtime = runtime;
  }

  /** The topics to receive. Under one lease they only become more. */
  get held(): readonly string[] {
    return this.#held;
  }

  /** Serves as `MemberPort.lease`: true if the member holds a topic, and has lost none. */
  readonly lease = async (token: string, leaseMs: number, signal?: AbortSignal): Promise<boolean> => {
    const before = this.#held;
    const topics = await this.#claim(token, leaseMs, signal);
    const isWhole = before.every((topic) => topics.includes(topic));
    this.#held = isWhole ? topics : [];
    return this.#held.length > 0;
  };

  async #claim(token: string, leaseMs: number, signal: AbortSignal | undefined): Promise<readonly string[]> {
    for (let swaps = 0; swaps < MAX_SWAPS; swaps++) {
      const askedAtMs = this.#runtime.monotonic();
      const stored = await this.#record.read(signal);
      if (stored !== '' && !stored.startsWith(MARK)) return [];
      const all = stored === '' ? [] : (JSON.parse(stored.slice(MARK.length)) as Holder[]);
      const holders = this.#living(
        all.filter((one) => one.token !== token),
        askedAtMs,
      );
      const taken = new Set(holders.flatMap((one) => one.topics));
      const topics = leaseMs === 0 ? [] : this.#wanted.filter((topic) => !taken.has(topic));
      if (topics.length > 0) holders.push({ token, topics, leaseMs, renewal: ++this.#renewals });
      else if (!all.some((one) => one.token === token)) return [];
      const next = holders.length === 0 ? '' : MARK + JSON.stringify(holders);
      const forMs = Math.ceil(Math.max(0, ...holders.map((one) => one.leaseMs)));
      if (await this.#record.swap(stored, next, forMs, signal)) return topics;
    }
    throw new Error(`other members changed the group's lease ${MAX_SWAPS} times in a row`);
  }

  #living(others: readonly Holder[], askedAtMs: number): Holder[] {
    const nowMs = this.#runtime.monotonic();
    this.#seen = new Map(
      others.map(({ token, renewal }) => {
        const seen = this.#seen.get(token);
        return [token, seen?.renewal === renewal ? seen : { renewal, atMs: nowMs }];
      }),
    );
    return others.filter(
      ({ token, leaseMs }) => askedAtMs - (this.#seen.get(token)?.atMs ?? nowMs) < leaseMs,
    );
  }
}
