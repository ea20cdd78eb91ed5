import type { NodeId, SendOutcome } from './contract.js';
import { FAULT_CLOSING, FAULT_HANDLER, FAULT_NO_HANDLER, FAULT_OVERLOADED } from './core/envelope.js';
import { TransportError } from './errors.js';

/** The request that an error message names. */
export interface Subject {
  readonly peer: NodeId;
  readonly channel: string;
}

function describe({ peer, channel }: Subject): string {
  return `the request on channel ${JSON.stringify(channel)} to ${JSON.stringify(peer)}`;
}

/** The link did not accept the request. `cause` is its reason for having no session, if it knows one. */
export function notSent(
  outcome: Exclude<SendOutcome, 'queued'>,
  subject: Subject,
  cause?: Error,
): TransportError {
  const what = describe(subject);
  const details = { definite: true, peer: subject.peer, ...(cause && { cause }) };
  const why = cause === undefined ? '' : ` (${cause.message})`;
  switch (outcome) {
    case 'dropped-full':
      return new TransportError(
        'OVERLOADED',
        `${what} found the queue to that peer full; wait for writable()`,
        details,
      );
    case 'dropped-down':
      return new TransportError(
        'PEER_DOWN',
        `${what} was not sent: there is no session with that peer${why}`,
        details,
      );
    case 'dropped-unknown':
      return new TransportError(
        'UNKNOWN_PEER',
        `${what} was not sent: the link knows no such peer${why}`,
        details,
      );
    case 'dropped-closed':
      return notOpen(subject.peer);
  }
}

/** The transport accepts no new work. */
export function notOpen(peer: NodeId | undefined): TransportError {
  return new TransportError('CLOSED', 'the transport is closed, or was never started', {
    definite: true,
    peer,
  });
}

/** The deadline passed; `sent` says whether the request had left by then. */
export function timedOut(timeoutMs: number, subject: Subject, sent: boolean): TransportError {
  return new TransportError('TIMEOUT', `${describe(subject)} had no answer within ${String(timeoutMs)} ms`, {
    definite: !sent,
    peer: subject.peer,
  });
}

/** The caller's signal aborted; `sent` says whether the request had left by then. */
export function aborted(reason: unknown, subject: Subject, sent: boolean): TransportError {
  return new TransportError('ABORTED', `${describe(subject)} was aborted by the caller`, {
    definite: !sent,
    peer: subject.peer,
    cause: reason,
  });
}

/** The session ended, or this transport closed, while the request was pending. */
export function sessionEnded(code: 'PEER_DOWN' | 'CLOSED', subject: Subject): TransportError {
  const why = code === 'CLOSED' ? 'this transport closed' : 'the session with that peer ended';
  return new TransportError(code, `${describe(subject)} was pending when ${why}`, {
    definite: false,
    peer: subject.peer,
  });
}

/** The peer answered with an error. */
export function refused(code: number, text: string, subject: Subject): TransportError {
  const what = describe(subject);
  const { peer } = subject;
  switch (code) {
    case FAULT_NO_HANDLER:
      return new TransportError('NO_HANDLER', `${what} found no handler`, { definite: true, peer });
    case FAULT_OVERLOADED:
      return new TransportError(
        'OVERLOADED',
        `${what} was refused: that peer is handling too many requests`,
        {
          definite: true,
          peer,
        },
      );
    case FAULT_CLOSING:
      return new TransportError('PEER_DOWN', `${what} was refused: that peer is closing`, {
        definite: true,
        peer,
      });
    case FAULT_HANDLER:
      return new TransportError('HANDLER_ERROR', `${what} failed in its handler: ${text}`, {
        definite: false,
        peer,
      });
    default:
      return new TransportError(
        'PROTOCOL',
        `${what} was answered with an unknown error code ${String(code)}`,
        {
          definite: false,
          peer,
        },
      );
  }
}
