/**
 * Participants in other services. The service that owns a database serves it; the coordinator calls the operations that the
 * service offers, inside of the branch, and never sees its tables.
 */

export {
  type RemoteOptions,
  remoteParticipant,
  type RemoteTransaction,
} from './remote/remote-participant.js';
export {
  type Operation,
  type Operations,
  type ServedParticipant,
  type ServeOptions,
  serveParticipant,
} from './remote/served-participant.js';
