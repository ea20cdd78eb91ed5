import { deferred, randomId, type Timer } from '@quorate/runtime';
import { coalesce } from '@quorate/runtime/internal';
import type { Delivery } from '../contract.js';
import type { HeldMessages } from '../groups/held-messages.js';
import { keyHash } from '../driver/key-hash.js';
import { sizeOf } from '../driver/record-size.js';
import { LEFT, Link, type LinkHeader, type Order, type Report } from './link.js';
import type { KnownMember, GroupView } from './group-view.js';

/** A message that the broker has delivered, and the group has not finished. */
interface Item {
  readonly number: number;
  readonly delivery: Delivery;
  readonly release: () => void;
  /** Whether some worker may have had it. */
  isRepeated: boolean;
}

/** The unfinished messages of a key. Those that were sent are all with one worker, and older than those that wait. */
interface Lane {
  readonly hash: number;
  waiting: Item[];
  sent: number;
  worker?: Assignment;
  /** The workers among which it was placed. */
  among?: readonly Assignment[];
}

/** The messages that the dispatcher has assigned to one worker, and the link to that worker. */
interface Assignment {
  readonly link: Link<Order, Report>;
  readonly leaseMs: number;
  /** The messages that it has, by their numbers, in their order. */
  readonly items: Map<number, Item>;
  /** The number of keys that these have. */
  keys: number;
  unsent: Item[];
  unconfirmedBytes: number;
  state: 'offered' | 'working' | 'leaving';
  expiry?: Timer;
}

/** The most bytes on their way to a worker. The renewals of its lease have to wait behind them. */
const TRANSIT_BYTES = 2 ** 20;
/** A worker has at most so many keys more than the average. Otherwise the slowest would gather the whole window. */
const SURPLUS_KEYS = 8;

/** Passes on the messages of one connection or lease, and acknowledges those that the workers have done. */
export class Dispatcher {
  readonly #assignments = new Map<string, Assignment>();
  readonly #lanes = new Map<string, Lane>();
  /** The workers that may still run messages of the dispatcher before this one. */
  readonly #awaited = new Set<Assignment>();
  readonly #acknowledgements = new Set<Item>();
  readonly #ended = deferred();
  readonly #listening: Timer;
  /** The workers that divide the keys, in an order that every dispatcher would choose. */
  #working: readonly Assignment[] = [];
  #state: 'listening' | 'open' | 'ending' = 'listening';
  #count = 0;
  /** Resolves after {@link end}, when no worker has a message any more. */
  readonly ended = this.#ended.promise;

  constructor(
    readonly group: GroupView,
    readonly held: HeldMessages,
  ) {
    for (const member of group.members.values()) this.present(member);
    this.#listening = group.runtime.setTimer(
      Math.max(0, group.completeAtMs - group.runtime.monotonic()),
      () => {
        this.#state = 'open';
        this.#rearrange();
      },
    );
  }

  get isEnding(): boolean {
    return this.#state === 'ending';
  }

  /** Offers a link to a member that has none. */
  present({ from, leaseMs, state, heardAtMs }: KnownMember): void {
    const known = this.#assignments.get(from);
    if (state === 'gone' && known?.state === 'offered') this.#remove(known);
    else if (known?.state === 'offered') known.link.offer();
    if (state === 'gone' || known !== undefined || this.isEnding) return;
    const { group } = this;
    const link = new Link<Order, Report>(
      { link: randomId(group.runtime), from: group.id, to: 'worker' },
      from,
      group,
    );
    const assignment: Assignment = {
      link,
      leaseMs,
      items: new Map(),
      keys: 0,
      unsent: [],
      unconfirmedBytes: 0,
      state: 'offered',
    };
    this.#assignments.set(from, assignment);
    // The broker itself has taken the messages from a former dispatcher.
    if (this.#state === 'listening' && (state === 'worker' || from === group.id))
      this.#awaited.add(assignment);
    this.#renew(assignment, heardAtMs);
    link.offer();
  }

  #renew(assignment: Assignment, heardAtMs: number): void {
    const { runtime } = this.group;
    assignment.expiry?.cancel();
    assignment.expiry = runtime.setTimer(
      Math.max(0, heardAtMs + assignment.leaseMs - runtime.monotonic()),
      () => {
        this.#remove(assignment);
      },
    );
  }

  /** Takes a message from the broker. */
  add(delivery: Delivery): void {
    if (this.isEnding) {
      delivery.released?.();
      return;
    }
    const { key } = delivery.record;
    const forget = this.held.add(delivery.record);
    const release = (): void => {
      forget();
      delivery.released?.();
    };
    const lane = this.#lanes.get(key) ?? { hash: keyHash(Buffer.from(key)), waiting: [], sent: 0 };
    this.#lanes.set(key, lane);
    lane.waiting.push({
      number: ++this.#count,
      delivery,
      release,
      isRepeated: delivery.redelivered === true,
    });
    this.#advance(lane);
  }

  /** Sends the waiting messages of a key to its worker, unless another still has earlier ones. */
  #advance(lane: Lane): void {
    const due = lane.waiting.length === 0 ? undefined : this.#workerFor(lane);
    if (due === undefined || (lane.sent > 0 && lane.worker !== due)) return;
    if (lane.sent === 0) due.keys++;
    lane.among = this.#working;
    if (due.unsent.length === 0) void this.#flush(due);
    lane.worker = due;
    lane.sent += lane.waiting.length;
    for (const item of lane.waiting.splice(0)) {
      due.items.set(item.number, item);
      due.unsent.push(item);
    }
  }

  /** The worker of the key's hash, or the one with the fewest keys. A key in work stays, until the workers change. */
  #workerFor({ hash, sent, worker, among }: Lane): Assignment | undefined {
    const working = this.#working;
    const hashed = working[hash % working.length];
    if (sent > 0) return among === working ? worker : hashed;
    const average = working.reduce((sum, { keys }) => sum + keys, 0) / working.length;
    if (hashed === undefined || hashed.keys < average + SURPLUS_KEYS) return hashed;
    return working.reduce((idlest, one) => (one.keys < idlest.keys ? one : idlest));
  }

  /** The messages of one turn of the event loop share a frame. */
  readonly #flush = coalesce<Assignment, undefined>((assignments) => {
    for (const assignment of this.isEnding ? [] : assignments) {
      const messages: NonNullable<Order['messages']>[number][] = [];
      for (const item of assignment.unsent) {
        const { number, delivery } = item;
        if (assignment.unconfirmedBytes >= TRANSIT_BYTES) break;
        assignment.unconfirmedBytes += sizeOf(delivery.record);
        messages.push(item.isRepeated ? [number, delivery.record, true] : [number, delivery.record]);
        item.isRepeated = true;
      }
      assignment.unsent.splice(0, messages.length);
      if (messages.length > 0)
        assignment.link.send({ messages, confirm: assignment.unconfirmedBytes >= TRANSIT_BYTES });
    }
    return Promise.resolve([]);
  });

  /** Takes a text from a worker. */
  receive(header: LinkHeader, part: string): void {
    const assignment = this.#assignments.get(header.from);
    const report = assignment?.link.receive(header, part);
    if (assignment === undefined || report === undefined) return;
    if (report === 'broken') {
      if (part === JSON.stringify(LEFT)) this.#remove(assignment);
      else assignment.link.send({ end: 'abort' });
      return;
    }
    const { ping, confirmed, blocked = [], done = [], state } = report;
    for (const number of done) this.#finish(assignment, number);
    for (const key of blocked) this.held.block(key);
    if (confirmed === true) {
      assignment.unconfirmedBytes = 0;
      void this.#flush(assignment);
    }
    if (ping !== undefined) {
      this.#renew(assignment, this.group.runtime.monotonic());
      assignment.link.send({ pong: ping });
    }
    if (state === 'left') this.#remove(assignment);
    else if (state === 'leaving' || assignment.state === 'offered') {
      assignment.state = state ?? 'working';
      this.#awaited.delete(assignment);
      this.#rearrange();
    }
  }

  #finish(assignment: Assignment, number: number): void {
    const item = assignment.items.get(number);
    if (item === undefined) return;
    assignment.items.delete(number);
    this.#acknowledgements.add(item);
    void this.#acknowledge(item);
    const { key } = item.delivery.record;
    const lane = this.#lanes.get(key);
    if (lane === undefined || --lane.sent > 0) return;
    assignment.keys--;
    if (lane.waiting.length === 0) this.#lanes.delete(key);
    else this.#advance(lane);
  }

  async #acknowledge(item: Item): Promise<void> {
    const { acknowledge, signal } = item.delivery;
    try {
      await acknowledge();
    } catch (error) {
      // The brokers with mailboxes fail an acknowledgement only with its connection, and then deliver again.
      if (!signal.aborted) this.group.request.failed(error);
    }
    item.release();
    this.#acknowledgements.delete(item);
    this.#endIfEmpty();
  }

  /** Takes back the messages of a worker that has left, or whose lease has ended. */
  #remove(assignment: Assignment): void {
    assignment.expiry?.cancel();
    assignment.unsent = [];
    this.#assignments.delete(assignment.link.peer);
    this.#awaited.delete(assignment);
    for (const item of [...assignment.items.values()].reverse()) {
      const lane = this.#lanes.get(item.delivery.record.key);
      if (lane === undefined) continue;
      lane.waiting.unshift(item);
      lane.sent--;
    }
    this.#rearrange();
    this.#endIfEmpty();
  }

  #rearrange(): void {
    const isOpen = this.#state === 'open' && this.#awaited.size === 0;
    this.#working = [...this.#assignments.values()]
      .filter(({ state }) => isOpen && state === 'working')
      .sort((a, b) => (a.link.peer < b.link.peer ? -1 : 1));
    for (const lane of this.#lanes.values()) this.#advance(lane);
  }

  /** Passes on no more. A recall waits for the workers' running handlers; an abort waits for nothing. */
  end(how: NonNullable<Order['end']>): void {
    this.#state = 'ending';
    this.#listening.cancel();
    this.#working = [];
    for (const assignment of [...this.#assignments.values()]) {
      assignment.link.send({ end: how });
      if (how === 'abort' || assignment.items.size === 0) this.#remove(assignment);
    }
    this.#endIfEmpty();
  }

  #endIfEmpty(): void {
    if (!this.isEnding || this.#assignments.size > 0 || this.#acknowledgements.size > 0) return;
    for (const { waiting } of this.#lanes.values()) for (const { release } of waiting) release();
    this.#lanes.clear();
    this.#ended.resolve();
  }
}
