import { type EventChannel, eventChannel } from '@quorate/runtime';
import { detached } from '@quorate/runtime/internal';
import type { DownReason, NodeId, PeerEvent, SendOutcome } from './contract.js';
import { TransportError, type TransportErrorCode } from './errors.js';

/** A session with a peer began. */
export interface PeerUpEvent {
  readonly self: NodeId;
  readonly peer: NodeId;
  readonly session: number;
}

/** A session with a peer ended. */
export interface PeerDownEvent extends PeerUpEvent {
  readonly reason: DownReason;
}

/** A frame could not be understood and was dropped. */
export interface FrameRefusedEvent {
  readonly self: NodeId;
  readonly peer: NodeId;
  readonly reason: string;
  readonly bytes: number;
  /** How many frames of this session were refused so far. */
  readonly count: number;
}

/** A message was dropped. */
export interface MessageDroppedEvent {
  readonly self: NodeId;
  readonly peer: NodeId;
  /**
   * - `no-subscriber`: nobody listens on the channel
   * - `late-reply`: the request had been settled before
   * - `duplicate`: the request had arrived before
   * - `too-large`: this node sent it to several peers, and this one accepts only smaller messages
   */
  readonly reason: 'no-subscriber' | 'late-reply' | 'duplicate' | 'too-large';
  readonly channel: string | undefined;
}

/** A handler or listener threw. */
export interface HandlerFailedEvent {
  readonly self: NodeId;
  /** The sender of the message, or the peer of the event. */
  readonly peer: NodeId;
  readonly kind: 'message' | 'request' | 'peer';
  /** `undefined` for a listener to peers. */
  readonly channel: string | undefined;
  readonly error: unknown;
}

/** A request made by this node settled. */
export interface RequestSettledEvent {
  readonly self: NodeId;
  readonly peer: NodeId;
  readonly channel: string;
  readonly outcome: 'ok' | TransportErrorCode;
  readonly durationMs: number;
}

/** A request of a peer was handled. */
export interface RequestHandledEvent {
  readonly self: NodeId;
  readonly peer: NodeId;
  readonly channel: string;
  readonly outcome: 'ok' | 'HANDLER_ERROR' | 'ABORTED';
  readonly durationMs: number;
  readonly traceparent: string | undefined;
}

/**
 * The events of every transport in this process, on `node:diagnostics_channel`. They cost nothing without a
 * subscriber.
 */
export interface TransportEvents {
  /** `quorate:transport:peer-up` */
  readonly peerUp: EventChannel<PeerUpEvent>;
  /** `quorate:transport:peer-down` */
  readonly peerDown: EventChannel<PeerDownEvent>;
  /** `quorate:transport:frame-refused` */
  readonly frameRefused: EventChannel<FrameRefusedEvent>;
  /** `quorate:transport:message-dropped` */
  readonly messageDropped: EventChannel<MessageDroppedEvent>;
  /** `quorate:transport:handler-failed` */
  readonly handlerFailed: EventChannel<HandlerFailedEvent>;
  /** `quorate:transport:request-settled` */
  readonly requestSettled: EventChannel<RequestSettledEvent>;
  /** `quorate:transport:request-handled` */
  readonly requestHandled: EventChannel<RequestHandledEvent>;
}

/** {@inheritDoc TransportEvents} */
export const transportEvents: TransportEvents = Object.freeze({
  peerUp: eventChannel<PeerUpEvent>('transport', 'peer-up'),
  peerDown: eventChannel<PeerDownEvent>('transport', 'peer-down'),
  frameRefused: eventChannel<FrameRefusedEvent>('transport', 'frame-refused'),
  messageDropped: eventChannel<MessageDroppedEvent>('transport', 'message-dropped'),
  handlerFailed: eventChannel<HandlerFailedEvent>('transport', 'handler-failed'),
  requestSettled: eventChannel<RequestSettledEvent>('transport', 'request-settled'),
  requestHandled: eventChannel<RequestHandledEvent>('transport', 'request-handled'),
});

/** Calls a peer listener and reports its failure, so that the other listeners still run. */
export function tellPeerEvent(listener: (event: PeerEvent) => void, self: NodeId, event: PeerEvent): void {
  try {
    detached(() => listener(event));
  } catch (error) {
    if (!transportEvents.handlerFailed.active) return;
    transportEvents.handlerFailed.publish({
      self,
      peer: event.peer,
      kind: 'peer',
      channel: undefined,
      error,
    });
  }
}

/**
 * Sends a message for which nobody waits, such as one of a broadcast. A peer that accepts only smaller messages is reported
 * instead of throwing, so that the other receivers get theirs.
 */
export function sendOrReport(
  self: NodeId,
  peer: NodeId,
  channel: string,
  send: () => SendOutcome,
): SendOutcome | 'too-large' {
  try {
    return send();
  } catch (error) {
    if (!(error instanceof TransportError) || error.code !== 'TOO_LARGE') throw error;
    if (transportEvents.messageDropped.active) {
      transportEvents.messageDropped.publish({ self, peer, reason: 'too-large', channel });
    }
    return 'too-large';
  }
}
