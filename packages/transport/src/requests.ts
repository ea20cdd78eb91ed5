import type { Runtime } from '@quorate/runtime';
import { BESIDE_SIGNAL, DeadlineEntry, type Deadlines } from '@quorate/runtime/internal';
import type { NodeId, RequestContext } from './contract.js';
import type { Responder } from './core/channels.js';
import { SlotTable } from './core/slot-table.js';
import type { TransportError } from './errors.js';
import { type Subject, timedOut } from './request-errors.js';

/** A request made by this node that has not settled yet. */
export class PendingRequest extends DeadlineEntry {
  /** Stops listening to the caller's signal. */
  ignoreAbort: (() => void) | undefined;

  constructor(
    readonly peer: Peer,
    readonly id: number,
    readonly channel: string,
    readonly timeoutMs: number,
    readonly startedMs: number,
    readonly signal: AbortSignal | undefined,
    readonly resolve: (body: Uint8Array) => void,
    readonly reject: (error: TransportError) => void,
    readonly giveUp: (request: PendingRequest, code: 'TIMEOUT' | 'ABORTED') => void,
  ) {
    super();
  }

  get subject(): Subject {
    return { peer: this.peer.id, channel: this.channel };
  }

  expired(): void {
    this.giveUp(this, 'TIMEOUT');
  }
}

const REQUEST_NAMES = ['from', 'session', 'id', 'channel', 'body', 'traceparent', 'budgetMs', 'startedMs'];

/** A peer's request while its handler runs. */
export class InboundRequest extends DeadlineEntry implements RequestContext {
  readonly from: NodeId;
  readonly #peer: Peer;
  readonly #runtime: Runtime;
  readonly #deadlines: Deadlines;
  #controller: AbortController | undefined;
  #reason: TransportError | undefined;
  #finished = false;

  constructor(
    peer: Peer,
    readonly session: number,
    readonly id: number,
    readonly channel: string,
    readonly body: Uint8Array,
    readonly traceparent: string | undefined,
    readonly budgetMs: number,
    readonly startedMs: number,
    runtime: Runtime,
    deadlines: Deadlines,
  ) {
    super();
    this.from = peer.id;
    this.#peer = peer;
    this.#runtime = runtime;
    this.#deadlines = deadlines;
  }

  /** Created on first access: most handlers finish before their deadline and never use it. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#reason !== undefined) this.#controller.abort(this.#reason);
      else if (!this.#finished) this.#deadlines.add(this, this.startedMs + this.budgetMs);
    }
    return this.#controller.signal;
  }

  get [BESIDE_SIGNAL](): readonly string[] {
    return REQUEST_NAMES;
  }

  remainingMs(): number {
    return Math.max(0, this.startedMs + this.budgetMs - this.#runtime.monotonic());
  }

  /** For error messages: the caller is the peer. */
  get subject(): Subject {
    return { peer: this.from, channel: this.channel };
  }

  /**
   * Whether the answer can still be sent: the caller has not cancelled, and the session is the one in which the
   * request came. In the next session the same id may stand for another request.
   */
  get answerable(): boolean {
    return this.#reason === undefined && this.#peer.session === this.session;
  }

  /** Whether the caller still waits for the answer. */
  get wanted(): boolean {
    return this.answerable && this.remainingMs() > 0;
  }

  /** Tells the handler that the caller no longer waits. */
  abort(reason: TransportError): void {
    this.#deadlines.remove(this);
    if (this.#finished || this.#reason !== undefined) return;
    this.#reason = reason;
    this.#controller?.abort(reason);
  }

  /** Marks the handler as done; its signal no longer changes. */
  finish(): void {
    this.#finished = true;
    this.#deadlines.remove(this);
  }

  expired(): void {
    this.abort(timedOut(this.budgetMs, this.subject, true));
  }
}

/** The transport's state for one peer. */
export class Peer {
  /** `undefined` without a session. */
  session: number | undefined;
  readonly pending: SlotTable<PendingRequest>;
  /** Requests of the present session whose handlers are running, by request id. */
  readonly handling = new Map<number, InboundRequest>();
  /** Running handlers, including those of earlier sessions. */
  running = 0;
  /** Refused frames of the present session. */
  refused = 0;
  /** Bytes of answers that wait for room in the queue to this peer. */
  waitingBytes = 0;
  /** Requests whose handlers may not start yet, oldest first. */
  readonly backlog: { readonly request: InboundRequest; readonly responder: Responder }[] = [];
  /** Asynchronous handlers started since the receiver last looked at their answers. */
  started = 0;

  /**
   * `firstId` is random, so that a late reply to this process's predecessor does not match a new request. `seen` is
   * set on links that may deliver twice.
   */
  constructor(
    readonly id: NodeId,
    firstId: number,
    readonly seen: RecentIds | undefined,
  ) {
    this.pending = new SlotTable(firstId);
  }

  /** Whether this peer can be forgotten without losing anything. */
  get forgettable(): boolean {
    return this.session === undefined && this.running === 0 && this.pending.size === 0;
  }
}

/**
 * The ids of a peer's latest requests. On links that may deliver twice they keep a handler from running twice, or
 * from running after its request was refused.
 */
export class RecentIds {
  readonly #ids = new Set<number>();

  constructor(readonly capacity: number) {}

  /** Returns false if the id is among the latest ones. */
  add(id: number): boolean {
    if (this.#ids.has(id)) return false;
    if (this.#ids.size >= this.capacity) {
      // A set iterates in the order of insertion: the first is the oldest.
      for (const oldest of this.#ids) {
        this.#ids.delete(oldest);
        break;
      }
    }
    this.#ids.add(id);
    return true;
  }
}
