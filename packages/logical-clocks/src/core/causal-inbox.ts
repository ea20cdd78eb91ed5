import { integerOption, InvalidOptionError, optionNames } from '@quorate/runtime';
import { CausalBufferFullError, CausalityError } from '../errors.js';
import type { CounterRange, Dot, MissingEvents } from './dot.js';
import type { CausalEvent } from './causal-event.js';
import { eventOption } from './causal-event.js';
import type { Hlc } from './hlc.js';
import { type NodeId, nodeOption } from './node-id.js';
import { MAX_VECTOR_ENTRIES, VersionVector } from './version-vector.js';

/**
 * Holds events back until their causes were delivered (K. Birman, A. Schiper, P. Stephenson, "Lightweight Causal and
 * Atomic Group Multicast", 1991). Synchronous and without I/O; {@link createCausalReceiver} adds waiting.
 */
export interface CausalInbox<T> {
  /**
   * The events delivered so far. Store it together with the effects of the events, to continue from there after a
   * restart.
   */
  readonly delivered: VersionVector;
  /** The number of events that wait for their causes. */
  readonly buffered: number;
  /**
   * Accepts an event and returns all events that can now be delivered, in causal order: each event once, after all its
   * causes. Returns nothing for a duplicate.
   * @throws {@link CausalBufferFullError} if the event would have to wait and the buffer is full; it was not accepted
   * @throws InvalidOptionError for an invalid event, or for one of the 16,385th node
   */
  offer(event: CausalEvent<T>): readonly CausalEvent<T>[];
  /**
   * Counts all events up to `delivered` as delivered, as after installing a snapshot, and returns the events that
   * waited only for them.
   */
  advance(delivered: VersionVector): readonly CausalEvent<T>[];
  /** The causes that the waiting events lack. Ask their nodes, or any node that has their events. */
  missing(): MissingEvents;
}

/** The limit of a {@link CausalInbox}, and its starting point. */
export interface CausalInboxOptions {
  /** The number of events that may wait for their causes. */
  readonly maxBuffered: number;
  /**
   * The events delivered in earlier runs.
   * @defaultValue nothing
   */
  readonly delivered?: VersionVector;
}

/** Creates an empty {@link CausalInbox}. */
export function createCausalInbox<T>(options: CausalInboxOptions): CausalInbox<T> {
  optionNames('createCausalInbox', options, { maxBuffered: true, delivered: true });
  const maxBuffered = integerOption('maxBuffered', options.maxBuffered);
  return new Inbox<T>(maxBuffered, options.delivered ?? VersionVector.empty);
}

class Inbox<T> implements CausalInbox<T> {
  readonly #maxBuffered: number;
  #delivered: VersionVector;
  /** The waiting events, by node and counter. */
  readonly #waiting = new Map<NodeId, Map<number, CausalEvent<T>>>();
  /** By the node and counter of an undelivered cause: the events to check again when it is delivered. */
  readonly #blockedOn = new Map<NodeId, Map<number, CausalEvent<T>[]>>();
  #buffered = 0;

  constructor(maxBuffered: number, delivered: VersionVector) {
    this.#maxBuffered = maxBuffered;
    this.#delivered = delivered;
  }

  get delivered(): VersionVector {
    return this.#delivered;
  }

  get buffered(): number {
    return this.#buffered;
  }

  offer(event: CausalEvent<T>): readonly CausalEvent<T>[] {
    const { dot } = eventOption('event', event);
    if (this.#delivered.covers(dot) || this.#waiting.get(dot.node)?.has(dot.counter) === true) return [];
    this.#refuseBeyond(this.#delivered, dot.node);
    const cause = this.#undeliveredCause(event);
    if (cause === undefined) return this.#deliver([event]);
    if (this.#buffered >= this.#maxBuffered)
      throw new CausalBufferFullError(dot, this.#maxBuffered, this.missing());
    entryOf(this.#waiting, dot.node).set(dot.counter, event);
    this.#buffered++;
    this.#block(event, cause);
    return [];
  }

  advance(delivered: VersionVector): readonly CausalEvent<T>[] {
    const merged = this.#delivered.merge(delivered);
    this.#refuseBeyond(merged);
    this.#delivered = merged;
    for (const [node, events] of this.#waiting)
      for (const counter of events.keys())
        if (this.#delivered.covers({ node, counter })) this.#remove(node, counter);
    const woken: CausalEvent<T>[] = [];
    for (const [node, blocked] of this.#blockedOn) {
      for (const [counter, events] of blocked) {
        if (!this.#delivered.covers({ node, counter })) continue;
        blocked.delete(counter);
        for (const event of events) woken.push(event);
      }
      if (blocked.size === 0) this.#blockedOn.delete(node);
    }
    return this.#deliver(this.#recheck(woken));
  }

  missing(): MissingEvents {
    const needed = new Map<NodeId, number>();
    for (const events of this.#waiting.values()) {
      for (const { causes } of events.values()) {
        for (const [node, counter] of causes) {
          if (counter > Math.max(this.#delivered.get(node), needed.get(node) ?? 0)) needed.set(node, counter);
        }
      }
    }
    const missing = new Map<NodeId, readonly CounterRange[]>();
    for (const [node, last] of needed) {
      const here = [...(this.#waiting.get(node)?.keys() ?? [])].sort((a, b) => a - b);
      const ranges: CounterRange[] = [];
      let from = this.#delivered.get(node) + 1;
      for (const counter of [...here.filter((one) => one <= last), last + 1]) {
        if (counter > from) ranges.push({ from, to: counter - 1 });
        from = counter + 1;
      }
      if (ranges.length > 0) missing.set(node, ranges);
    }
    return missing;
  }

  /** Reserves room in `delivered` for the nodes of all waiting events, so that a delivery can never fail halfway. */
  #refuseBeyond(delivered: VersionVector, node?: NodeId): void {
    if (delivered.size + this.#waiting.size < MAX_VECTOR_ENTRIES) return;
    let nodes = delivered.size;
    for (const one of this.#waiting.keys()) if (delivered.get(one) === 0) nodes++;
    if (node !== undefined && delivered.get(node) === 0 && !this.#waiting.has(node)) nodes++;
    if (nodes <= MAX_VECTOR_ENTRIES) return;
    throw new InvalidOptionError(
      'event',
      node,
      `of one of at most ${String(MAX_VECTOR_ENTRIES)} nodes that an inbox can follow`,
    );
  }

  /** Delivers events with no missing causes, and then the events that waited only for them. */
  #deliver(ready: CausalEvent<T>[]): readonly CausalEvent<T>[] {
    // The list grows during the loop: breadth first, so that causes come before the events that they release.
    for (const { dot } of ready) {
      this.#remove(dot.node, dot.counter);
      this.#delivered = this.#delivered.with(dot.node, dot.counter);
      const blocked = this.#blockedOn.get(dot.node);
      const woken = blocked?.get(dot.counter);
      if (blocked === undefined || woken === undefined) continue;
      blocked.delete(dot.counter);
      if (blocked.size === 0) this.#blockedOn.delete(dot.node);
      for (const event of this.#recheck(woken)) ready.push(event);
    }
    return ready;
  }

  /** Returns the events that lack no other cause; the others keep waiting. */
  #recheck(events: readonly CausalEvent<T>[]): CausalEvent<T>[] {
    return events.filter((event) => {
      const { node, counter } = event.dot;
      if (this.#waiting.get(node)?.has(counter) !== true) return false;
      const cause = this.#undeliveredCause(event);
      if (cause !== undefined) this.#block(event, cause);
      return cause === undefined;
    });
  }

  #undeliveredCause({ causes }: CausalEvent<T>): Dot | undefined {
    for (const [node, counter] of causes) if (counter > this.#delivered.get(node)) return { node, counter };
    return undefined;
  }

  #block(event: CausalEvent<T>, cause: Dot): void {
    const blocked = entryOf(this.#blockedOn, cause.node);
    const events = blocked.get(cause.counter);
    if (events === undefined) blocked.set(cause.counter, [event]);
    else events.push(event);
  }

  #remove(node: NodeId, counter: number): void {
    const events = this.#waiting.get(node);
    if (events?.delete(counter) !== true) return;
    this.#buffered--;
    if (events.size === 0) this.#waiting.delete(node);
  }
}

function entryOf<V>(map: Map<NodeId, Map<number, V>>, node: NodeId): Map<number, V> {
  let entry = map.get(node);
  if (entry === undefined) map.set(node, (entry = new Map<number, V>()));
  return entry;
}

/** Creates the events of one node. */
export interface CausalOutbox<T> {
  /**
   * Creates an event whose causes are all events delivered or emitted here. It counts as delivered here. Send it to the
   * other nodes, in any order and any number of times.
   * @throws {@link CausalityError} if a waiting event names the new one as its cause: this node lost its counter
   */
  emit(payload: T): CausalEvent<T>;
}

/** Creates an outbox that shares its history with the inbox of the same node. */
export function createCausalOutbox<T>(options: {
  /** This node. Its counter must continue after a restart: restore the inbox with `delivered`. */
  readonly node: NodeId;
  /** Provides the time of each event. */
  readonly clock: { now(): Hlc };
  /** The inbox of this node. */
  readonly inbox: CausalInbox<T>;
}): CausalOutbox<T> {
  const { clock, inbox } = optionNames('createCausalOutbox', options, {
    node: true,
    clock: true,
    inbox: true,
  });
  const node = nodeOption('node', options.node);
  return {
    emit(payload) {
      const causes = inbox.delivered;
      const after = causes.increment(node);
      const event = { dot: { node, counter: after.get(node) }, causes, hlc: clock.now(), payload };
      const released = inbox.offer(event);
      if (released.length !== 1) {
        throw new CausalityError(
          `others know events that ${node} has forgotten; it must return under a new id`,
          released.map((one) => one.dot),
        );
      }
      return event;
    },
  };
}
