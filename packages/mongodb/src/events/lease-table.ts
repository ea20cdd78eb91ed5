/** The relays, their leases and claims, and the paused topics. Pure: the caller passes the server's time, and stores the result. */
import {
  type TopicClaim,
  type Heartbeat,
  type Leases,
  type LiveRelay,
  overlap,
  SHARED,
  type TopicSet,
} from '@quorate/outbox/internal';
import { QuorateError } from '@quorate/runtime';
import { PARTITIONS } from './layout.js';

interface Relay {
  readonly owner: string;
  readonly topics: readonly string[] | null;
  readonly until: number;
  readonly process: string | null;
}

interface StoredClaim {
  readonly owner: string;
  readonly serial: number;
  readonly topics: TopicSet;
  until: number;
}

interface Partition {
  /** A relay, `shared` while it has claims, or null. */
  owner: string | null;
  fence: number;
  until: number;
  claims: StoredClaim[];
}

interface State {
  readonly format: number;
  relays: Relay[];
  readonly partitions: readonly Partition[];
  paused: string[];
}

/** The time after which a relay that is silent is not listed any more. */
const FORGOTTEN_MS = 3_600_000;

/** The table at one moment. */
export class LeaseTable {
  readonly #state: State;
  readonly #now: number;

  constructor(text: string | undefined, now: number) {
    const partitions = Array.from({ length: PARTITIONS }, () => ({
      owner: null,
      fence: 0,
      until: 0,
      claims: [],
    }));
    this.#state =
      text === undefined ? { format: 1, relays: [], partitions, paused: [] } : (JSON.parse(text) as State);
    this.#now = now;
    if (this.#state.format !== 1)
      throw new QuorateError(
        'SCHEMA_OUTDATED',
        'a newer release wrote the leases of the relays; upgrade this one',
      );
  }

  get text(): string {
    return JSON.stringify(this.#state);
  }

  get paused(): string[] {
    return this.#state.paused;
  }

  get liveRelays(): LiveRelay[] {
    return this.#state.relays.flatMap(({ owner, topics, until }) =>
      until > this.#now ? { owner, topics } : [],
    );
  }

  get leasedPartitions(): number {
    return this.#state.partitions.filter((partition) => !this.#isFree(partition)).length;
  }

  setPaused(topic: string, isPaused: boolean): void {
    this.#state.paused = [...this.#state.paused.filter((one) => one !== topic), ...(isPaused ? [topic] : [])];
  }

  /** Whether `owner` has the partition under this fence. A lease that ran out holds until somebody else takes it. */
  holds(owner: string, number: number, fence: string | undefined): boolean {
    const partition = this.#state.partitions[number];
    return partition?.owner === owner && String(partition.fence) === fence;
  }

  /** Whether the partition has not changed hands since it got this fence. */
  hasFence(number: number, fence: string | undefined): boolean {
    return String(this.#state.partitions[number]?.fence) === fence;
  }

  heartbeat(self: Omit<Relay, 'until'>, leases: Leases, leaseMs: number): Omit<Heartbeat, 'history'> {
    const { owner } = self;
    const until = this.#now + leaseMs;
    const others = this.#state.relays.filter(
      (one) => one.owner !== owner && one.until > this.#now - FORGOTTEN_MS,
    );
    this.#state.relays = [...others, { ...self, until }];
    const held = [...leases].flatMap(([number, fence]) => (this.holds(owner, number, fence) ? number : []));
    for (const [number, partition] of this.#state.partitions.entries())
      if (held.includes(number)) partition.until = until;
    return {
      held,
      free:
        this.#state.partitions.filter((one) => this.#isFree(one) || one.owner === owner).length - held.length,
      partitions: PARTITIONS,
      relays: this.liveRelays.filter((one) => one.owner !== owner),
      crashed: others.filter((one) => one.until <= this.#now).length,
      paused: this.paused,
    };
  }

  acquire(owner: string, count: number, held: Leases, leaseMs: number): Map<number, string> {
    const taken = new Map<number, string>();
    for (const [number, partition] of this.#state.partitions.entries()) {
      if (taken.size === count || held.has(number) || !(this.#isFree(partition) || partition.owner === owner))
        continue;
      Object.assign(partition, { owner, fence: partition.fence + 1, until: this.#now + leaseMs, claims: [] });
      taken.set(number, String(partition.fence));
    }
    return taken;
  }

  release(owner: string, leases: Leases): void {
    for (const [number, partition] of this.#state.partitions.entries())
      if (this.holds(owner, number, leases.get(number))) free(partition);
  }

  leave(owner: string): void {
    this.#state.relays = this.#state.relays.filter((one) => one.owner !== owner);
    for (const partition of this.#state.partitions) {
      if (partition.owner === owner) free(partition);
      else if (partition.claims.some((claim) => claim.owner === owner))
        this.#dropClaims(partition, (claim) => claim.owner === owner);
    }
  }

  /** Frees all that relays of ended processes hold, and returns whether there were any. They stay listed as crashed. */
  bury(hasEnded: (process: string) => boolean): boolean {
    const ended = this.#state.relays.filter(({ process }) => process !== null && hasEnded(process));
    for (const relay of ended) {
      this.leave(relay.owner);
      this.#state.relays.push({ ...relay, until: Math.min(relay.until, this.#now), process: null });
    }
    return ended.length > 0;
  }

  takeClaims(
    owner: string,
    serial: number,
    wanted: ReadonlyMap<number, TopicSet>,
    leaseMs: number,
  ): TopicClaim[] {
    const taken: TopicClaim[] = [];
    for (const [number, topics] of wanted) {
      const partition = this.#state.partitions[number];
      if (partition === undefined || !(this.#isFree(partition) || partition.owner === SHARED)) continue;
      const others = partition.claims.filter((claim) => claim.owner !== owner && claim.until > this.#now);
      if (others.some((other) => overlap(other.topics, topics))) continue;
      if (this.#isFree(partition) || others.length < partition.claims.length) partition.fence++;
      partition.owner = SHARED;
      partition.claims = [...others, { owner, serial, topics, until: this.#now + leaseMs }];
      partition.until = Math.max(...partition.claims.map(({ until }) => until));
      taken.push({ partition: number, topics, serial });
    }
    return taken;
  }

  renewClaims(owner: string, claims: readonly TopicClaim[], leaseMs: number): TopicClaim[] {
    return claims.filter((claim) => {
      const [partition, stored] = this.#find(owner, claim);
      if (partition === undefined || stored === undefined || stored.until <= this.#now) return false;
      stored.until = this.#now + leaseMs;
      partition.until = Math.max(partition.until, stored.until);
      return true;
    });
  }

  fences(owner: string, claims: readonly TopicClaim[]): Map<TopicClaim, string> {
    const fences = new Map<TopicClaim, string>();
    for (const claim of claims) {
      const [partition, stored] = this.#find(owner, claim);
      if (partition !== undefined && stored !== undefined) fences.set(claim, String(partition.fence));
    }
    return fences;
  }

  releaseClaims(owner: string, claims: readonly TopicClaim[]): void {
    for (const claim of claims) {
      const [partition, stored] = this.#find(owner, claim);
      if (partition !== undefined && stored !== undefined)
        this.#dropClaims(partition, (one) => one === stored);
    }
  }

  #find(
    owner: string,
    { partition: number, serial }: TopicClaim,
  ): [Partition | undefined, StoredClaim | undefined] {
    const partition = this.#state.partitions[number];
    return [partition, partition?.claims.find((claim) => claim.owner === owner && claim.serial === serial)];
  }

  #dropClaims(partition: Partition, matches: (claim: StoredClaim) => boolean): void {
    partition.claims = partition.claims.filter((claim) => !matches(claim));
    partition.until = Math.max(0, ...partition.claims.map(({ until }) => until));
    if (partition.until <= this.#now) free(partition);
  }

  #isFree({ owner, until }: Partition): boolean {
    return owner === null || until <= this.#now;
  }
}

function free(partition: Partition): void {
  Object.assign(partition, { owner: null, until: 0, claims: [] });
}
