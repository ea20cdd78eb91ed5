// One record for each ordered group says which member receives which topics. Any other text in its place, such as that for a lease
// in another stream of NATS, counts as holding all topics.
import type { Runtime } from '@quorate/runtime';
import { SerialQueue } from '@quorate/runtime/internal';
import type { ConsumeRequest, LeaseRecord } from '../contract.js';
import { PartitionShare } from './partition-share.js';

interface Holder {
  readonly token: string;
  readonly topics: readonly string[];
  readonly leaseMs: number;
  /** Changes with each renewal. */
  readonly renewal: number;
  /** All its topics as one text. */
  readonly wants?: string;
  /** Of a partitioned member: all its topics as one text. Members with the same hold them together, and divide the partitions. */
  readonly team?: string;
  readonly partitions?: readonly number[];
}

const MARK = 'topics-1:';
/** A swap fails only if another member's succeeded, and each renews three times in a lease. */
const MAX_SWAPS = 50;

/** Those of the topics that a member in a group's record holds or stands by for. */
export function leasedTopics(stored: string, topics: readonly string[]): readonly string[] {
  if (!stored.startsWith(MARK)) return stored === '' ? [] : topics;
  const holders = JSON.parse(stored.slice(MARK.length)) as Holder[];
  const used = holders.flatMap((one) => [...one.topics, ...(JSON.parse(one.wants ?? '[]') as string[])]);
  return topics.filter((topic) => used.includes(topic));
}

/**
 * The topics that one member of an ordered group may receive: those of its own that no other member holds. It takes all
 * of them at once, so members with the same topics never divide them, unless they are partitioned: then they divide the keys.
 */
export class TopicLeases {
  readonly #record: LeaseRecord;
  readonly #wanted: readonly string[];
  readonly #runtime: Runtime;
  /** When each other holder's last renewal was first seen. A lease later it has ended, whatever the clocks say. */
  #seen = new Map<string, { readonly renewal: number; readonly atMs: number }>();
  #held: readonly string[] = [];
  #renewals = 0;
  /** The record as this member has left it, if it was alone there. A renewal then needs no read. */
  #alone: string | undefined;
  readonly #calls = new SerialQueue();
  readonly #wants: string;
  readonly #team: string | undefined;
  /** The partitions of the held topics that are this member's, if the request is partitioned. */
  readonly share: PartitionShare | undefined;

  constructor(
    record: LeaseRecord,
    request: Pick<ConsumeRequest, 'topics' | 'partitioned' | 'blockedKeys'> &
      Partial<Pick<ConsumeRequest, 'maxInFlight'>>,
    runtime: Runtime,
  ) {
    this.#record = record;
    this.#wanted = request.topics;
    this.share = request.partitioned === true ? new PartitionShare(request, runtime) : undefined;
    this.#wants = JSON.stringify(request.topics.toSorted());
    this.#team = this.share && this.#wants;
    this.#runtime = runtime;
  }

  /** The topics to receive. Under one lease they only become more. */
  get held(): readonly string[] {
    return this.#held;
  }

  /** Serves as `MemberPort.lease`: true if the member holds a topic, and has lost none. */
  readonly lease = (token: string, leaseMs: number, signal?: AbortSignal): Promise<boolean> => {
    if (this.share === undefined) return this.#renew(token, leaseMs, signal);
    // A late answer must not bring back a partition that a later call has given away.
    return this.#calls.run(() => this.#renew(token, leaseMs, signal));
  };

  async #renew(token: string, leaseMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    const before = this.#held;
    const { topics = [], partitions = [] } = (await this.#claim(token, leaseMs, signal)) ?? {};
    const isWhole = before.every((topic) => topics.includes(topic));
    this.#held = isWhole ? topics : [];
    this.share?.confirm(isWhole ? partitions : []);
    return this.#held.length > 0;
  }

  /** Writes this member's part of the record, and returns it. */
  async #claim(token: string, leaseMs: number, signal: AbortSignal | undefined): Promise<Holder | undefined> {
    for (let swaps = 0; swaps < MAX_SWAPS; swaps++) {
      const askedAtMs = this.#runtime.monotonic();
      const known = this.#alone;
      this.#alone = undefined;
      const stored = known ?? (await this.#record.read(signal));
      if (stored !== '' && !stored.startsWith(MARK)) return undefined;
      const all = stored === '' ? [] : (JSON.parse(stored.slice(MARK.length)) as Holder[]);
      const holders = this.#living(
        all.filter((one) => one.token !== token),
        askedAtMs,
      );
      const own = leaseMs === 0 ? undefined : this.#beside(holders, token, leaseMs);
      if (own !== undefined) holders.push(own);
      else if (!all.some((one) => one.token === token)) return undefined;
      const next = holders.length === 0 ? '' : MARK + JSON.stringify(holders);
      const forMs = Math.ceil(Math.max(0, ...holders.map((one) => one.leaseMs)));
      if (!(await this.#record.swap(stored, next, forMs, signal))) continue;
      if (own !== undefined && holders.length === 1) this.#alone = next;
      return own;
    }
    throw new Error(`other members changed the group's lease ${MAX_SWAPS} times in a row`);
  }

  /** What this member can hold beside the others. Nothing, if they have all its topics or one of its partitions. */
  #beside(others: readonly Holder[], token: string, leaseMs: number): Holder | undefined {
    const { share } = this;
    const team = this.#team;
    const mates = others.filter((one) => team !== undefined && one.team === team);
    const taken = new Set(others.flatMap((one) => (mates.includes(one) ? [] : one.topics)));
    const topics = this.#wanted.filter((topic) => !taken.has(topic));
    const wants = this.#wants;
    // The member that has some of the same topics also gets those that become free.
    const hasTwin =
      this.#held.length === 0 && others.some((one) => one.wants === wants && !mates.includes(one));
    if (topics.length === 0 || hasTwin) return undefined;
    const holder = { token, topics, wants, leaseMs, renewal: ++this.#renewals };
    if (share === undefined || team === undefined) return holder;
    const theirs = new Set(mates.flatMap((one) => one.partitions ?? []));
    if (share.overlaps(theirs)) return undefined;
    const rank = mates.filter((one) => one.token < token).length;
    return { ...holder, team, partitions: share.plan(rank, mates.length + 1, theirs) };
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
