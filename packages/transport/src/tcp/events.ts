import { type EventChannel, eventChannel } from '@quorate/runtime';
import type { DownReason, NodeId } from '../contract.js';
import type { RefusalCode } from '../core/handshake-messages.js';

/** A session began. */
export interface TcpUpEvent {
  readonly self: NodeId;
  readonly peer: NodeId;
  readonly session: number;
  /** The end that made the connection: the peer (`inbound`) or this node. */
  readonly direction: 'inbound' | 'outbound';
  /** The other end's address and port. */
  readonly remote: string;
}

/** A session ended. */
export interface TcpDownEvent {
  readonly self: NodeId;
  readonly peer: NodeId;
  readonly session: number;
  readonly reason: DownReason;
  /** A description of the cause, for people. */
  readonly detail: string | undefined;
}

/** A connection failed in its handshake. `duplicate` is normal where both nodes dial at once. */
export interface TcpRefusedEvent {
  readonly self: NodeId;
  /** The name that the other end claims; not proved. */
  readonly peer: NodeId | undefined;
  /** The other end's address and port. */
  readonly remote: string;
  /** The end that refused, or the network. */
  readonly by: 'self' | 'peer' | 'network';
  readonly code: RefusalCode;
  /** The reason in words; those of the other end if it refused. */
  readonly text: string;
}

/** A connection to a peer could not be made; the link tries again. */
export interface TcpUnreachableEvent {
  readonly self: NodeId;
  readonly peer: NodeId;
  readonly address: string;
  readonly error: Error;
}

/** Events of TCP links on `node:diagnostics_channel`, for logs and metrics. */
export const tcpEvents: {
  readonly up: EventChannel<TcpUpEvent>;
  readonly down: EventChannel<TcpDownEvent>;
  readonly refused: EventChannel<TcpRefusedEvent>;
  readonly unreachable: EventChannel<TcpUnreachableEvent>;
} = {
  up: eventChannel('transport', 'tcp-up'),
  down: eventChannel('transport', 'tcp-down'),
  refused: eventChannel('transport', 'tcp-refused'),
  unreachable: eventChannel('transport', 'tcp-unreachable'),
};
