import type { PublishOutcome, Topics } from '@quorate/outbox';
import { type Deferred, deferred, optionNames } from '@quorate/runtime';
import { type Broker, type BrokerOptions, createBroker } from '../broker/broker.js';
import type {
  BrokerDriver,
  BrokerRecord,
  ConsumeRequest,
  DriverConsumer,
  WaitingRecord,
} from '../contract.js';
import { noSubscriber } from '../errors.js';
import { BROKER_OPTIONS } from '../driver/option-names.js';

/** A message that waits for a group, or is with one of its members. */
interface Entry {
  readonly record: BrokerRecord;
  holder: MemoryConsumer | undefined;
}

interface Group {
  readonly topics: Set<string>;
  /** In the order of publication; without those that are acknowledged. */
  readonly entries: Set<Entry>;
  readonly members: Set<MemoryConsumer>;
}

/**
 * A broker within this process, for tests: it behaves like the others, without a server. Its messages are gone when the
 * process is.
 */
export function memoryBroker<T extends object = Topics>(options: BrokerOptions = {}): Broker<T> {
  optionNames('memoryBroker', options, BROKER_OPTIONS);
  return createBroker<T>(new MemoryDriver(), options);
}

class MemoryDriver implements BrokerDriver {
  readonly name = 'the broker in memory';
  readonly capabilities = {
    order: 'group',
    maxBytes: Number.POSITIVE_INFINITY,
    partitioned: 'optional',
    mixedTopics: true,
    passesFailingKeys: 'always',
  } as const;
  readonly #groups = new Map<string, Group>();

  readonly publish: BrokerDriver['publish'] = (records) => {
    const outcomes = records.map((record): PublishOutcome => {
      const groups = [...this.#groups.values()].filter(({ topics }) => topics.has(record.topic));
      for (const group of groups) group.entries.add({ record, holder: undefined });
      return groups.length > 0 ? 'published' : { failed: noSubscriber(record.topic) };
    });
    for (const group of this.#groups.values()) wake(group);
    return Promise.resolve(outcomes);
  };

  readonly declare: BrokerDriver['declare'] = (topics, name) => {
    const group = this.#group(name);
    for (const topic of topics) group.topics.add(topic);
    return Promise.resolve();
  };

  readonly consume: BrokerDriver['consume'] = (request) => {
    const group = this.#group(request.group);
    const member = new MemoryConsumer(request, group);
    group.members.add(member);
    void member.receive();
    wake(group);
    return Promise.resolve(member);
  };

  readonly missing = (topics: readonly string[], name: string): Promise<string[]> =>
    Promise.resolve(topics.filter((topic) => this.#groups.get(name)?.topics.has(topic) !== true));

  readonly lag = (topics: readonly string[], name: string): Promise<number> =>
    Promise.resolve(this.#entries(topics, name).length);

  readonly waiting = (topic: string, name: string): WaitingRecord[] =>
    this.#entries([topic], name).map((entry) => ({
      record: entry.record,
      remove: () => {
        this.#groups.get(name)?.entries.delete(entry);
        return Promise.resolve();
      },
    }));

  readonly remove = (topics: readonly string[], name: string): Promise<void> => {
    const group = this.#group(name);
    for (const entry of this.#entries(topics, name)) group.entries.delete(entry);
    for (const topic of topics) group.topics.delete(topic);
    if (group.topics.size + group.members.size === 0) this.#groups.delete(name);
    return Promise.resolve();
  };

  readonly close = (): Promise<void> => Promise.resolve();

  #entries(topics: readonly string[], name: string): Entry[] {
    return [...(this.#groups.get(name)?.entries ?? [])].filter(({ record }) => topics.includes(record.topic));
  }

  #group(name: string): Group {
    let group = this.#groups.get(name);
    if (group === undefined) {
      group = { topics: new Set(), entries: new Set(), members: new Set() };
      this.#groups.set(name, group);
    }
    return group;
  }
}

class MemoryConsumer implements DriverConsumer {
  readonly #lost = new AbortController();
  #isReceiving = true;
  /** Resolves when there may be something to take again. */
  #changed: Deferred<void> | undefined;

  constructor(
    readonly request: ConsumeRequest,
    readonly group: Group,
  ) {
    request.onUnblocked?.(this.wake);
  }

  async receive(): Promise<void> {
    for (;;) {
      const room = await this.request.room();
      if (!this.#isReceiving) return;
      // One at a time where members share the work, so that each gets some.
      const entries = this.#available(this.request.ordered ? room : 1);
      for (const entry of entries) this.#take(entry);
      if (entries.length === 0) await (this.#changed = deferred()).promise;
    }
  }

  /** The messages that nobody holds and that this member may take. */
  #available(most: number): Entry[] {
    const { topics, ordered, blockedKeys } = this.request;
    const receivers = new Map(
      topics.map((topic) => [topic, ordered ? receiversOf(this.group, topic) : [this]]),
    );
    if (![...receivers.values()].flat().includes(this)) return [];
    const blocked = new Set(blockedKeys?.());
    const entries: Entry[] = [];
    for (const entry of this.group.entries) {
      const { holder, record } = entry;
      const members = receivers.get(record.topic);
      if (members === undefined || holder === this || blocked.has(record.key)) continue;
      if (holder === undefined && members[hashOf(record.key) % members.length] === this) entries.push(entry);
      // A key moves only when its former holder is done with it.
      else if (holder !== undefined && members.length > 1) blocked.add(record.key);
      if (entries.length === most) break;
    }
    return entries;
  }

  #take(entry: Entry): void {
    entry.holder = this;
    this.request.deliver({
      record: entry.record,
      signal: this.#lost.signal,
      acknowledge: () => {
        if (entry.holder === this) this.group.entries.delete(entry);
        if (this.request.partitioned === true) wake(this.group);
      },
    });
  }

  readonly wake = (): void => {
    this.#changed?.resolve();
  };

  readonly stop = (): Promise<void> => {
    this.#isReceiving = false;
    this.wake();
    return Promise.resolve();
  };

  readonly close = (): Promise<void> => {
    this.#lost.abort();
    this.group.members.delete(this);
    for (const entry of this.group.entries) if (entry.holder === this) entry.holder = undefined;
    wake(this.group);
    return this.stop();
  };
}

function wake(group: Group): void {
  for (const member of group.members) member.wake();
}

/** In an ordered group a topic belongs to the first member that has it; if that is partitioned, to all that are. */
function receiversOf(group: Group, topic: string): MemoryConsumer[] {
  const members = [...group.members].filter(({ request }) => request.topics.includes(topic));
  if (members[0]?.request.partitioned !== true) return members.slice(0, 1);
  return members.filter(({ request }) => request.partitioned === true);
}

function hashOf(key: string): number {
  let hash = 0;
  for (let at = 0; at < key.length; at++) hash = (31 * hash + key.charCodeAt(at)) % 65_521;
  return hash;
}
