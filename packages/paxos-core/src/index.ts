export { paxosCodec } from './codec.js';
export type { Ballot } from './core/ballot.js';
export { accept, type AcceptorState, chosenAmong, promise, proposalOf } from './core/single-decree.js';
export type { Dropped, Role } from './core/state.js';
export {
  type DecideOptions,
  Decisions,
  type DecisionsOptions,
  openDecisions,
  UndecidedError,
} from './decisions.js';
export type {
  Accept,
  Accepted,
  Fetch,
  Fetched,
  Forward,
  ForwardRefused,
  Heartbeat,
  HeartbeatReply,
  PaxosMessage,
  Poll,
  PollReply,
  Prepare,
  Promised,
  ReadReply,
  ReadRequest,
  Refused,
  Resign,
  Snapshot,
  TakeOver,
} from './messages.js';
export type { PaxosOptions, Quorums } from './options.js';
export { createPaxos, paxosClasses, type MemberProgress, type PaxosCore, type PaxosStatus } from './paxos.js';
