import { eventChannel } from '@quorate/runtime';
import type { NodeId } from '@quorate/transport';

/** A peer sent bytes that are not a message of this log. */
export interface RefusedEvent {
  readonly node: NodeId;
  readonly from: NodeId;
  readonly error: unknown;
}

/** A node that stopped by itself. */
export interface FailedEvent {
  readonly node: NodeId;
  readonly error: Error;
}

/** Something failed and will be tried again; see `Trouble`. */
export interface TroubleEvent {
  readonly node: NodeId;
  readonly kind: string;
  readonly peer?: NodeId;
  readonly error: Error;
  /** The number of failures in a row. */
  readonly failures: number;
}

/** A node has learned of another leader, or has lost its leader. */
export interface LeaderEvent {
  readonly node: NodeId;
  readonly leader: NodeId | undefined;
  readonly term: number;
}

/** The events of replicated logs, on `quorate:replicated-log:<name>`. */
export const nodeEvents = Object.freeze({
  leader: eventChannel<LeaderEvent>('replicated-log', 'leader'),
  refused: eventChannel<RefusedEvent>('replicated-log', 'refused'),
  failed: eventChannel<FailedEvent>('replicated-log', 'failed'),
  trouble: eventChannel<TroubleEvent>('replicated-log', 'trouble'),
});
