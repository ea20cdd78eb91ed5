import type { Entry, Index, SnapshotMeta, Term } from '@quorate/durable-log';
import {
  decodeConfiguration,
  type EntryLog,
  isConfiguration,
  quorumIndex,
} from '@quorate/replicated-log/core';
import type { NodeId } from '@quorate/transport';
import type {
  Append,
  AppendAccepted,
  AppendRejected,
  Heartbeat,
  HeartbeatReply,
  Snapshot,
} from '../messages.js';
import type { Progress } from './progress.js';
import { beginRound, confirmRounds, wantsRound } from './reads.js';
import type { RaftState } from './state.js';

const EMPTY = new Uint8Array();

/** More entries are durable on this node. If it leads, it now counts itself for them. */
export function ownEntriesDurable(state: RaftState): void {
  if (state.role !== 'leader') return;
  if (state.configuration.witnesses.length > 0) state.replicationPending = true;
  // A leader that is being removed is not in the configuration and does not count itself (dissertation, 4.2.2).
  if (state.progress.get(state.id)?.accept(state.log.stable) === true) advanceCommit(state);
}

/**
 * Commits entries that a majority holds, if the last one is of this term. Figure 8 shows why an older term is not
 * enough.
 */
export function advanceCommit(state: RaftState): void {
  const held = quorumIndex(state.voters, (voter) => state.progress.get(voter)?.match ?? 0);
  const reached =
    heldBySuccessor(state) >= state.log.last ? held : Math.min(held, state.configurationIndex - 1);
  const { log } = state;
  if (!Number.isFinite(reached) || reached <= log.commit || log.term(reached) !== state.term) return;
  for (let index = log.commit + 1; index <= reached; index++) {
    state.uncommittedBytes -= log.entry(index)?.data.length ?? 0;
  }
  log.commit = reached;
  state.replicationPending = true;
}

/**
 * When this leader is leaving a configuration that has witnesses: the last index that a remaining full voter holds.
 * Infinite otherwise. If witnesses held more than that, they would vote for none of the remaining nodes.
 */
function heldBySuccessor(state: RaftState): Index {
  const next = state.leavesTo();
  if (next === undefined) return Number.POSITIVE_INFINITY;
  const full = next.voters.filter((id) => !next.witnesses.includes(id));
  return Math.max(0, ...full.map((id) => state.progress.get(id)?.match ?? 0));
}

/** Builds the next messages for each peer: called once before effects are handed out, so that entries batch. */
export function replicate(state: RaftState): void {
  if (wantsRound(state)) heartbeat(state);
  if (!state.replicationPending) return;
  state.replicationPending = false;
  for (const [id, progress] of state.progress) {
    if (id !== state.id) feed(state, id, progress);
  }
}

/** Sends heartbeats to all members. */
export function heartbeat(state: RaftState): void {
  state.heartbeatElapsed = 0;
  const round = beginRound(state);
  for (const [id, progress] of state.progress) {
    if (id === state.id) continue;
    // Only as far as the peer is known to match: after that its log may conflict.
    const commit = Math.min(progress.match, state.log.commit);
    progress.toldCommit = Math.max(progress.toldCommit, commit);
    state.effects.send(id, { type: 'heartbeat', term: state.term, commit, round });
  }
  confirmRounds(state);
}

function feed(state: RaftState, to: NodeId, progress: Progress): void {
  const { log, options } = state;
  // A witness only gets entries that are durable here and, if this leader is leaving, held by a remaining full voter.
  // It must never be the only node with an entry: it has no command and cannot lead, and it would not vote for a node
  // with a shorter log.
  const isWitness = state.configuration.witnesses.includes(to);
  const last = isWitness ? Math.min(log.last, log.stable, heldBySuccessor(state)) : log.last;
  while (!progress.paused) {
    const prevIndex = progress.next - 1;
    const prevTerm = log.term(prevIndex);
    if (prevTerm === undefined) {
      sendSnapshot(state, to, progress);
      return;
    }
    const hasEntries = progress.next <= last && !progress.restoring;
    // A probe may be empty, because only its answer matters. Otherwise an empty message is only sent for a new commit
    // index.
    const idle = progress.toldCommit >= log.commit && !progress.doubtful;
    if (!hasEntries && progress.state === 'replicate' && idle) return;
    progress.doubtful = false;
    const entries = hasEntries ? log.slice(progress.next, last + 1, options.maxBytesPerMessage) : NO_ENTRIES;
    progress.toldCommit = log.commit;
    state.effects.send(to, {
      type: 'append',
      term: state.term,
      prevIndex,
      prevTerm,
      commit: log.commit,
      entries: isWitness ? entries.map(withoutData) : entries,
    });
    if (progress.state === 'probe') {
      progress.probing = true;
    } else if (entries.length > 0) {
      progress.next += entries.length;
      progress.inflight.add(progress.next - 1, bytesOf(entries));
    }
    if (!hasEntries) return;
  }
}

/** A witness stores that there is a command, not the command (dissertation, section 11.7.2, and its references). */
function withoutData(entry: Entry): Entry {
  return entry.kind === 'command' ? { ...entry, data: EMPTY } : entry;
}

function bytesOf(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const { data } of entries) bytes += data.length;
  return bytes;
}

function sendSnapshot(state: RaftState, to: NodeId, progress: Progress): void {
  // A peer that was not heard from lately would not get it.
  if (!state.hears(to) || state.log.snapshot === undefined) return;
  progress.becomeSnapshot(state.log.snapshot.index);
  state.effects.sendSnapshot(to);
}

/** Figure 2, AppendEntries receiver, rules 2 to 5. The term has been checked. */
export function onAppend(state: RaftState, from: NodeId, message: Append): void {
  const { log } = state;
  const { prevIndex, prevTerm, entries } = message;
  const end = prevIndex + entries.length;
  if (prevIndex < log.commit && (log.term(prevIndex) === undefined || end <= log.commit)) {
    // The message repeats committed entries, or starts in the compacted part of this log. The leader can go on from
    // here.
    state.effects.promise(from, { type: 'append-accepted', term: state.term, match: log.commit });
    return;
  }
  if (!log.has(prevIndex, prevTerm)) {
    const hint = conflictHint(log, prevIndex, prevTerm);
    state.effects.promise(from, {
      type: 'append-rejected',
      term: state.term,
      prevIndex,
      hintIndex: hint.index,
      hintTerm: hint.term,
    });
    return;
  }
  for (const entry of entries) {
    const own = log.term(entry.index);
    if (own === entry.term && entry.index <= log.last) continue;
    if (entry.index <= log.last) {
      if (entry.index <= log.commit) {
        // A correct leader holds everything that is committed (Leader Completeness), so the sender is not one.
        state.dropped.impossible++;
        return;
      }
      state.truncate(entry.index);
    }
    log.append(entry);
    if (entry.kind === 'config') state.configurationIndex = entry.index;
  }
  const commit = Math.min(message.commit, end);
  const isNotice = entries.length === 0 && commit > log.commit;
  log.commit = Math.max(log.commit, commit);
  // The message only brings a commit index, and an answer would repeat the last one. If that one was lost, the leader
  // sends an empty message after the next heartbeat, and this node answers it.
  const { accepted } = state;
  if (isNotice && accepted.term === state.term && accepted.match === end) return;
  accepted.term = state.term;
  accepted.match = end;
  state.effects.promise(from, { type: 'append-accepted', term: state.term, match: end });
}

/** Rule 5 of the receiver, for a message without entries: the leader knows how far the logs match. */
export function onHeartbeat(state: RaftState, from: NodeId, message: Heartbeat): void {
  const { log } = state;
  // The leader only names entries that this node has acknowledged. They were durable, so the disk has lost them.
  if (message.commit > log.last) {
    state.dropped.impossible++;
    state.lostUpTo = message.commit;
    return;
  }
  log.commit = Math.max(log.commit, message.commit);
  state.effects.send(from, { type: 'heartbeat-reply', term: state.term, round: message.round });
}

/** A peer took entries. */
export function onAppendAccepted(
  state: RaftState,
  from: NodeId,
  progress: Progress,
  message: AppendAccepted,
): void {
  const { log } = state;
  if (message.match > log.last) {
    state.dropped.impossible++;
    return;
  }
  progress.heardAt = state.ticks;
  const news = progress.accept(message.match);
  if (progress.state === 'replicate') {
    progress.inflight.freeUpTo(message.match);
  } else if (progress.state === 'probe') {
    // Even without new entries, the peer agrees with everything up to the point that was probed.
    progress.becomeReplicate();
  } else if (progress.match + 1 >= log.first) {
    progress.becomeProbe();
    progress.becomeReplicate();
  }
  if (news) {
    advanceCommit(state);
    if (state.configuration.witnesses.length > 0) state.replicationPending = true;
  }
  if (progress.next <= log.last || progress.toldCommit < log.commit) state.replicationPending = true;
  if (from === state.transferee && progress.match === log.last) state.askToCampaign(from);
}

/** A peer lacks the entry before those that it was sent. */
export function onAppendRejected(state: RaftState, progress: Progress, message: AppendRejected): void {
  progress.heardAt = state.ticks;
  // The leader skips its own entries whose terms are too new for the peer, as the peer did with its own.
  const hint =
    message.hintTerm > 0 && message.hintIndex <= state.log.last
      ? conflictHint(state.log, message.hintIndex, message.hintTerm).index
      : message.hintIndex;
  if (progress.reject(message.prevIndex, Math.min(hint, message.hintIndex))) state.replicationPending = true;
}

/**
 * Finds where logs may still agree with one that has `term` at `index`: the last index at or below it whose term is not
 * larger. With it a leader, or a follower, skips a whole run of conflicting terms in one round (section 5.3, the last
 * optimisation, and its generalisation to both sides).
 */
function conflictHint(log: EntryLog, index: Index, term: Term): { index: Index; term: Term } {
  const base = log.first - 1;
  let at = Math.max(base, Math.min(index, log.last));
  while (at > base && (log.term(at) ?? 0) > term) at--;
  return { index: at, term: log.term(at) ?? 0 };
}

/** A peer follows this leader. */
export function onHeartbeatReply(
  state: RaftState,
  from: NodeId,
  progress: Progress,
  message: HeartbeatReply,
): void {
  if (message.round > state.reads.latest) {
    state.dropped.impossible++;
    return;
  }
  progress.heardAt = state.ticks;
  progress.probing = false;
  // Answers may have been lost, and with a full window nothing would ever be sent again.
  if (progress.state === 'replicate' && progress.inflight.full) progress.inflight.freeFirst();
  if (progress.match < state.log.last) {
    // The last message may have been lost, and no later one would reveal that.
    progress.doubtful = true;
    state.replicationPending = true;
  }
  // The first request was lost, or arrived before the peer had applied the configuration that lets it campaign.
  if (from === state.transferee && progress.match === state.log.last) {
    state.effects.send(from, { type: 'timeout-now', term: state.term });
  }
  if (message.round > progress.round) {
    progress.round = message.round;
    confirmRounds(state);
  }
}

/** All chunks of a snapshot arrived (section 7, InstallSnapshot). */
export function onSnapshot(state: RaftState, from: NodeId, message: Snapshot): void {
  const { log } = state;
  const { meta } = message;
  if (meta.index <= log.commit || log.has(meta.index, meta.term)) {
    // Rule 6: the log already has everything that the snapshot describes, and goes on after it.
    log.commit = Math.max(log.commit, Math.min(meta.index, log.last));
  } else {
    restore(state, meta);
  }
  state.effects.promise(from, { type: 'append-accepted', term: state.term, match: log.commit });
}

function restore(state: RaftState, meta: SnapshotMeta): void {
  state.effects.installSnapshot(meta);
  state.configurationIndex = 0;
  state.setConfiguration(decodeConfiguration(meta.membership));
  // The snapshot does not show whether it contains them.
  for (const id of state.inDoubt.clear()) state.refuse(id, 'unknown-outcome');
}

/** The sending of a snapshot has ended. */
export function onSnapshotReport(state: RaftState, progress: Progress, outcome: 'finished' | 'failed'): void {
  if (progress.state !== 'snapshot') return;
  if (outcome === 'failed') progress.pendingSnapshot = 0;
  progress.becomeProbe();
  // The peer answers once it has installed the snapshot. Until it answers a heartbeat, probing is pointless.
  progress.probing = true;
  progress.restoring = outcome === 'finished';
}

/** Whether a leader of its term could have sent this message. */
export function isPlausible(message: Append | Heartbeat | Snapshot): boolean {
  if (message.type === 'heartbeat') return true;
  if (message.type === 'snapshot')
    return message.meta.term <= message.term && isConfiguration(message.meta.membership);
  let index = message.prevIndex;
  let term: Term = message.prevTerm;
  for (const entry of message.entries) {
    if (entry.index !== ++index || entry.term < term || entry.term > message.term) return false;
    if (entry.kind === 'config' && !isConfiguration(entry.data)) return false;
    term = entry.term;
  }
  return message.prevTerm <= message.term;
}

const NO_ENTRIES: readonly Entry[] = Object.freeze([]);
