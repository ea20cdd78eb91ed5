// Shows other processes that a group has members, on a server that does not know its consumers. An ordered group has its lease
// for that. Members without an order share a mark for each topic, which the last of them to renew it takes away when it leaves.
// So a group can seem empty for a moment, and its members must also notice a removal by themselves.
import { randomId, type Runtime } from '@quorate/runtime';
import { type Loop, startLoop } from '@quorate/runtime/internal';
import type { BrokerDriver, CrashRecord, LeaseRecord, LeaseRecords } from '../contract.js';
import { leasedTopics } from './topic-leases.js';

/** No group has this name, because identifiers hold no control characters. */
export const markName = (group: string, topic: string): string => `${group}\u001f${topic}`;

/** Notes on crashes are forgotten a week after their last change. */
const CRASH_NOTES_MS = 7 * 86_400_000;

/** The record with a group's notes on crashes, if the driver has a place for it. Among leases, no topic has its name. */
export function crashRecord(driver: BrokerDriver, group: string): CrashRecord | undefined {
  if (driver.crashRecord !== undefined || driver.leases === undefined)
    return driver.crashRecord?.(group, CRASH_NOTES_MS);
  const { open } = driver.leases;
  const name = markName(group, '\u001fcrashes');
  return {
    read: () => open(name).read(),
    swap: (expected, next) => open(name).swap(expected, next, next === '' ? 0 : CRASH_NOTES_MS),
  };
}

/** The first of the topics that a member of the group was heard for within its lease. */
export async function topicInUse(
  { open, storedTopic = (topic) => topic }: LeaseRecords,
  group: string,
  topics: readonly string[],
): Promise<string | undefined> {
  const stored = await open(group).read();
  const leased = topics.find((topic) => leasedTopics(stored, [storedTopic(topic)]).length > 0);
  if (leased !== undefined) return leased;
  for (const topic of topics) if ((await open(markName(group, topic)).read()) !== '') return topic;
  return undefined;
}

/** The marks of one member without an order. Its work does not depend on them, so their failures are passed over. */
export class MemberMarks {
  readonly #records: readonly LeaseRecord[];
  readonly #text: string;
  #loop: Loop | undefined;

  constructor(
    readonly leases: LeaseRecords,
    { group, topics }: { readonly group: string; readonly topics: readonly string[] },
    readonly runtime: Runtime,
  ) {
    this.#records = topics.map((topic) => leases.open(markName(group, topic)));
    this.#text = `member-1:${randomId(runtime)}`;
  }

  /** Sets the marks, and renews them three times in a lease. */
  async start(): Promise<void> {
    const { leaseMs } = this.leases;
    this.#loop = startLoop({
      runtime: this.runtime,
      what: 'marking the member',
      firstDelayMs: leaseMs / 3,
      turnTimeoutMs: leaseMs,
      backoff: { minMs: leaseMs / 3, maxMs: leaseMs },
      keepAlive: false,
      report: () => undefined,
      turn: ({ signal }) => this.#renew(signal).then(() => leaseMs / 3),
    });
    await this.#renew().catch(() => undefined);
  }

  /** A swap that fails has lost against another member's, which serves as well. */
  async #renew(signal?: AbortSignal): Promise<void> {
    const forMs = Math.ceil(this.leases.leaseMs);
    await Promise.all(
      this.#records.map(async ({ read, swap }) => swap(await read(signal), this.#text, forMs, signal)),
    );
  }

  /** Takes its marks away. Never rejects. */
  async close(): Promise<void> {
    await this.#loop?.stop(Infinity);
    await Promise.allSettled(
      this.#records.map(async ({ read, swap }) => (await read()) === this.#text && swap(this.#text, '', 0)),
    );
  }
}
