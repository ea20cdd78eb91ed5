export { ElectionTimer } from './core/election-timer.js';
export { EntryLog } from './core/entry-log.js';
export { appliedSnapshot, type LogStatus } from './core/log-status.js';
export { InflightWindow } from './core/inflight-window.js';
export {
  type Configuration,
  decodeConfiguration,
  encodeConfiguration,
  fromMembership,
  isConfiguration,
  isVoter,
  leaveJoint,
  members,
  membershipFault,
  NO_MEMBERS,
  planChange,
  type PlannedChange,
  toMembership,
} from './core/membership.js';
export {
  majority,
  quorumIndex,
  reachedBy,
  type VoteOutcome,
  voteOutcome,
  type Voters,
} from './core/quorum.js';
export { EffectBuffer, type EffectBufferOptions } from './core/effect-buffer.js';
export { ForwardFilter } from './core/forward-filter.js';
export {
  checkCoreOptions,
  type CheckedCoreOptions,
  coreOptionNames,
  type CoreOptions,
} from './core/core-options.js';
export { type CommandRefusal, type Commands, offer, overLimit, splitBySize } from './core/forwarding.js';
export { checkLimits, type CoreLimits } from './core/limits.js';
export { ProposalsInDoubt } from './core/proposals-in-doubt.js';
export { type Barrier, type ConfirmedBarrier, ReadRounds } from './core/read-rounds.js';
export {
  type CodecOptions,
  createCodec,
  readCommands,
  readCount,
  readEntries,
  readId,
  readRefused,
  type WireFormat,
  writeCommands,
  writeEntries,
  writeRefused,
} from './core/wire.js';
