import { describeError, InvalidOptionError, type Runtime } from '@quorate/runtime';
import { type Deadlines, isBytes, isPromise } from '@quorate/runtime/internal';
import type { Message, NodeId, SendOutcome } from './contract.js';
import { type ChannelTable, decodeName } from './core/channels.js';
import * as envelope from './core/envelope.js';
import { TransportError } from './errors.js';
import { type HandlerFailedEvent, type MessageDroppedEvent, transportEvents } from './events.js';
import { type FrameEncoder, readTrace } from './frame-encoder.js';
import { sessionEnded } from './request-errors.js';
import { InboundRequest, type Peer } from './requests.js';

/** The parts of the transport that the receiver uses. */
export interface ReceiverHost {
  readonly self: NodeId;
  readonly runtime: Runtime;
  readonly maxPayload: number;
  readonly maxConcurrent: number;
  readonly maxWaitingBytes: number;
  readonly channels: ChannelTable;
  readonly deadlines: Deadlines;
  readonly frames: FrameEncoder;
  /** Whether new requests are refused because the transport is closing. */
  closing(): boolean;
  transmit(to: NodeId, frame: Uint8Array): SendOutcome;
  /** Sends an error or a refusal, even if it has to wait for room. */
  transmitUrgent(to: NodeId, frame: Uint8Array): void;
  writable(to: NodeId, signal: AbortSignal): Promise<void>;
  /** A handler did not finish in the turn in which its request arrived. */
  began(peer: Peer): void;
  ended(peer: Peer): void;
}

/** How many asynchronous handlers of one peer start before the receiver looks whether their answers have room. */
const STARTS_AT_ONCE = 32;

/**
 * Passes the messages and requests of peers to their handlers, and sends the answers back.
 *
 * Answers wait for a caller that reads slowly, so they must not pile up. While one waits, no further handler starts for
 * that caller: its requests wait instead, which are small. Handlers that run already may still return more than
 * `maxWaitingBytes`; such an answer is dropped, and the caller gets an error.
 */
export class Receiver {
  readonly #host: ReceiverHost;
  #nowMs: number | undefined;
  readonly #forgetNow = (): void => {
    this.#nowMs = undefined;
  };

  constructor(host: ReceiverHost) {
    this.#host = host;
  }

  message(peer: Peer, session: number, bytes: Uint8Array, reader: envelope.EnvelopeReader): void {
    const { channelStart, channelEnd, bodyStart } = reader;
    const channel = this.#host.channels.at(bytes, channelStart, channelEnd);
    if (channel === undefined || channel.subscribers.length === 0) {
      this.dropped(peer, 'no-subscriber', bytes, reader);
      return;
    }
    const message: Message = {
      from: peer.id,
      channel: channel.name,
      body: envelope.viewFrom(bytes, bodyStart),
      session,
      traceparent: readTrace(bytes, reader),
    };
    for (const subscriber of channel.subscribers) {
      try {
        // The type also allows an async function; its rejection must not end the process.
        const result = subscriber(message);
        if (isPromise(result)) result.catch((error: unknown) => this.#failed('message', message, error));
      } catch (error) {
        this.#failed('message', message, error);
      }
    }
  }

  request(peer: Peer, session: number, bytes: Uint8Array, reader: envelope.EnvelopeReader): void {
    const { id, budgetMs, bodyStart } = reader;
    // This comes first, because a request that was refused must not run if it arrives a second time.
    if (peer.seen?.add(id) === false) {
      this.dropped(peer, 'duplicate', bytes, reader);
      return;
    }
    if (peer.handling.has(id)) {
      this.refused(peer, bytes, 'a request with the id of one that is in flight');
      return;
    }
    const host = this.#host;
    const channel = host.channels.at(bytes, reader.channelStart, reader.channelEnd);
    const responder = channel?.responder;
    if (channel === undefined || responder === undefined) {
      host.transmitUrgent(peer.id, envelope.errorFrame(id, envelope.FAULT_NO_HANDLER, ''));
      return;
    }
    if (host.closing() || peer.running >= host.maxConcurrent) {
      const code = host.closing() ? envelope.FAULT_CLOSING : envelope.FAULT_OVERLOADED;
      host.transmitUrgent(peer.id, envelope.errorFrame(id, code, ''));
      return;
    }
    const request = new InboundRequest(
      peer,
      session,
      id,
      channel.name,
      envelope.viewFrom(bytes, bodyStart),
      readTrace(bytes, reader),
      budgetMs,
      this.#now(),
      host.runtime,
      host.deadlines,
    );
    if (peer.waitingBytes > 0 || peer.backlog.length > 0 || peer.started >= STARTS_AT_ONCE) {
      host.began(peer);
      peer.handling.set(id, request);
      peer.backlog.push({ request, responder });
      return;
    }
    let kept: Uint8Array | undefined | Promise<Uint8Array | undefined>;
    try {
      const answer = responder(request);
      if (isBytes(answer)) {
        kept = this.#sendOrKeep(peer, request, answer, request.answerable);
        if (kept === undefined) {
          this.#handled(request, 'ok');
          return;
        }
      } else {
        kept = this.#whenAnswered(peer, request, answer);
      }
    } catch (error) {
      this.#fail(peer, request, error);
      return;
    }
    host.began(peer);
    // The handler itself may have ended the session.
    if (peer.session === session) peer.handling.set(id, request);
    else request.abort(sessionEnded('PEER_DOWN', request.subject));
    void this.#finish(peer, request, kept);
    this.#countStart(peer);
  }

  /** Reports a frame that cannot be understood. */
  refused(peer: Peer, bytes: Uint8Array, reason: string): void {
    peer.refused++;
    if (!transportEvents.frameRefused.active) return;
    transportEvents.frameRefused.publish({
      self: this.#host.self,
      peer: peer.id,
      reason,
      bytes: bytes.length,
      count: peer.refused,
    });
  }

  /** Reports a message that nothing was waiting for. `reader` holds its channel, if it names one. */
  dropped(
    peer: Peer,
    reason: MessageDroppedEvent['reason'],
    bytes?: Uint8Array,
    reader?: envelope.EnvelopeReader,
  ): void {
    if (!transportEvents.messageDropped.active) return;
    transportEvents.messageDropped.publish({
      self: this.#host.self,
      peer: peer.id,
      reason,
      channel:
        bytes === undefined || reader === undefined
          ? undefined
          : decodeName(bytes, reader.channelStart, reader.channelEnd),
    });
  }

  #countStart(peer: Peer): void {
    if (peer.started++ === 0) queueMicrotask(() => this.#startBacklog(peer));
  }

  /** Starts the handlers of waiting requests, until an answer finds no room. */
  #startBacklog(peer: Peer): void {
    peer.started = 0;
    while (peer.waitingBytes === 0 && peer.started < STARTS_AT_ONCE) {
      const next = peer.backlog.shift();
      if (next === undefined) return;
      const { request, responder } = next;
      // A request that nobody waits for any more is not handled: `#fail` reports it as aborted.
      const answer = new Promise<Uint8Array>((resolve) => {
        if (!request.wanted) throw sessionEnded('PEER_DOWN', request.subject);
        resolve(responder(request));
      });
      void this.#finish(peer, request, this.#whenAnswered(peer, request, answer));
      this.#countStart(peer);
    }
  }

  /**
   * Waits for the handler, and for room in the caller's queue. `kept` is the answer if it has to wait: the handler's own
   * promise, and the bytes that it holds, are not kept alive meanwhile. Never rejects.
   */
  async #finish(
    peer: Peer,
    request: InboundRequest,
    kept: Uint8Array | Promise<Uint8Array | undefined>,
  ): Promise<void> {
    try {
      const waiting = await kept;
      if (waiting !== undefined) await this.#sendLater(peer, request, waiting);
      this.#handled(request, 'ok');
    } catch (error) {
      this.#fail(peer, request, error);
    }
    if (peer.handling.get(request.id) === request) peer.handling.delete(request.id);
    this.#host.ended(peer);
  }

  async #whenAnswered(
    peer: Peer,
    request: InboundRequest,
    answer: Promise<Uint8Array>,
  ): Promise<Uint8Array | undefined> {
    return this.#sendOrKeep(peer, request, await answer, request.wanted);
  }

  /** Sends the answer. If the queue is full, returns a copy that waits, because the handler may reuse its buffer. */
  #sendOrKeep(
    peer: Peer,
    request: InboundRequest,
    body: Uint8Array,
    wanted: boolean,
  ): Uint8Array | undefined {
    if (this.#answer(peer, request, body, wanted) !== 'dropped-full') return undefined;
    const { maxWaitingBytes } = this.#host;
    if (peer.waitingBytes > 0 && peer.waitingBytes + body.length > maxWaitingBytes) {
      throw new TransportError(
        'OVERLOADED',
        `the answer of ${String(body.length)} bytes was dropped: the caller reads too slowly, and ` +
          `${String(peer.waitingBytes)} bytes of answers wait for it already`,
        { definite: false, peer: peer.id },
      );
    }
    peer.waitingBytes += body.length;
    return new Uint8Array(body);
  }

  async #sendLater(peer: Peer, request: InboundRequest, body: Uint8Array): Promise<void> {
    try {
      do await this.#host.writable(peer.id, request.signal);
      while (this.#answer(peer, request, body, request.wanted) === 'dropped-full');
    } finally {
      peer.waitingBytes -= body.length;
      if (peer.waitingBytes === 0) this.#startBacklog(peer);
    }
  }

  /** Sends the answer if it is still `wanted`. Throws if it is not a valid one. */
  #answer(peer: Peer, request: InboundRequest, body: Uint8Array, wanted: boolean): SendOutcome {
    const { maxPayload, frames } = this.#host;
    if (!isBytes(body)) {
      throw new InvalidOptionError(
        `the answer on channel ${JSON.stringify(request.channel)}`,
        body,
        'a Uint8Array',
      );
    }
    if (body.length > maxPayload) {
      throw new TransportError(
        'TOO_LARGE',
        `the answer of ${String(body.length)} bytes exceeds maxPayload of ${String(maxPayload)}`,
        { definite: false },
      );
    }
    return wanted ? this.#host.transmit(peer.id, frames.response(request.id, body)) : 'dropped-down';
  }

  /** Reads the clock once for all requests that a link delivers in one turn. */
  #now(): number {
    if (this.#nowMs === undefined) {
      this.#nowMs = this.#host.runtime.monotonic();
      void Promise.resolve().then(this.#forgetNow);
    }
    return this.#nowMs;
  }

  #fail(peer: Peer, request: InboundRequest, error: unknown): void {
    // A handler that stops because the caller no longer waits has not failed.
    if (!request.wanted) {
      this.#handled(request, 'ABORTED');
      return;
    }
    this.#failed('request', request, error);
    this.#host.transmitUrgent(
      peer.id,
      envelope.errorFrame(request.id, envelope.FAULT_HANDLER, describeError(error)),
    );
    this.#handled(request, 'HANDLER_ERROR');
  }

  #failed(kind: HandlerFailedEvent['kind'], { from, channel }: Message, error: unknown): void {
    if (!transportEvents.handlerFailed.active) return;
    transportEvents.handlerFailed.publish({ self: this.#host.self, peer: from, kind, channel, error });
  }

  #handled(request: InboundRequest, outcome: 'ok' | 'HANDLER_ERROR' | 'ABORTED'): void {
    request.finish();
    if (!transportEvents.requestHandled.active) return;
    transportEvents.requestHandled.publish({
      self: this.#host.self,
      peer: request.from,
      channel: request.channel,
      outcome,
      durationMs: this.#host.runtime.monotonic() - request.startedMs,
      traceparent: request.traceparent,
    });
  }
}
