import type { Entry, Index } from '@quorate/durable-log';
import type { ProposalId } from '@quorate/replicated-log';
import {
  type CommandRefusal,
  decodeConfiguration,
  isConfiguration,
  offer,
  overLimit,
  reachedBy,
} from '@quorate/replicated-log/core';
import type { NodeId } from '@quorate/transport';
import type { Accept, Accepted, Forward } from '../messages.js';
import { quorumsOf } from '../options.js';
import { forward } from './forwarding.js';
import { append, askToTakeOver } from './leadership.js';
import type { PaxosProgress } from './progress.js';
import type { Leadership, PaxosState } from './state.js';
import { proposeStopSign, seals } from './stop-sign.js';

/*
 * The path of a proposal, from top to bottom: Sequence Paxos, phase 2.
 *
 *   leader   propose ─▶ append ─▶ replicate ──accept──▶ ...                  ┌─▶ decide ─▶ applied everywhere
 *   others                                          ... onAccept ──accepted──┘
 *
 * A leader prepared once (prepare.ts) and holds everything that earlier leaders may have decided. From then on each
 * command costs one round trip, and the next ones do not wait for it. Invariants:
 *
 * - A node that accepted with ballot b holds a prefix of the log of b's leader, up to its `base` at least.
 * - An index is decided once a quorum has accepted it with one ballot. Every later leader finds it, because its own
 *   quorum of promises overlaps with that one.
 * - If two logs have an entry of the same ballot at the same index, they are the same up to there.
 */

/** Appends commands at the leader, or hands them to it. */
export function propose(
  state: PaxosState,
  commands: readonly Uint8Array[],
  ids: readonly ProposalId[],
): void {
  const { leadership } = state;
  if (leadership === undefined) {
    forward(state, commands, ids);
    return;
  }
  for (const [at, data] of commands.entries()) {
    const id = ids[at] ?? '';
    const refusal = take(state, leadership, data, id);
    if (refusal !== undefined) state.refuse(id, refusal);
  }
}

/** Commands that another node's user proposed. */
export function onForward(state: PaxosState, from: NodeId, leadership: Leadership, message: Forward): void {
  const { ballot, incarnation, sequence } = message;
  if (state.forwarded.isDuplicate(ballot, from, incarnation, sequence)) {
    state.dropped.duplicate++;
    return;
  }
  for (const [reason, ids] of offer(message, (data, id) => take(state, leadership, data, id)))
    state.effects.send(from, { type: 'forward-refused', ballot, ids, reason });
}

/** The leader appends a command, or returns the reason why it cannot now. */
function take(
  state: PaxosState,
  leadership: Leadership,
  data: Uint8Array,
  id: ProposalId,
): CommandRefusal | undefined {
  // After a stop-sign other members decide, and this leader does not lead them yet.
  const isLeaving = leadership.transferee !== undefined || seals(state);
  const refusal =
    overLimit(data, leadership.uncommittedBytes, state.options) ?? (isLeaving ? 'transferring' : undefined);
  if (refusal === undefined) append(state, leadership, 'command', data, id);
  return refusal;
}

/** Builds the next messages for each member: called once before effects are handed out, so that entries batch. */
export function replicate(state: PaxosState, leadership: Leadership): void {
  leadership.replicationPending = false;
  for (const [id, progress] of leadership.progress) {
    if (id !== state.id) feed(state, leadership, id, progress);
  }
}

function feed(state: PaxosState, leadership: Leadership, to: NodeId, progress: PaxosProgress): void {
  const { log, effects, options } = state;
  const isKnown = progress.state === 'following';
  while (progress.state !== 'snapshot' && !progress.inflight.full) {
    const hasEntries = isKnown && progress.next <= log.last;
    const isNews = isKnown && progress.toldCommit < log.commit;
    if (!hasEntries && !isNews && !progress.due) return;
    const prevIndex = isKnown ? progress.next - 1 : log.last;
    const prevBallot = log.term(prevIndex);
    if (prevBallot === undefined) {
      // The next entries are compacted. A peer that was not heard from lately would not get the snapshot.
      if (state.ticks - progress.heard >= options.electionTicks) return;
      progress.awaitSnapshot();
      effects.sendSnapshot(to);
      return;
    }
    const entries = hasEntries
      ? log.slice(progress.next, log.last + 1, options.maxBytesPerMessage)
      : NO_ENTRIES;
    progress.due = false;
    progress.toldCommit = log.commit;
    effects.send(to, {
      type: 'accept',
      ballot: state.promised,
      base: leadership.base,
      prevIndex,
      prevBallot,
      commit: log.commit,
      entries,
      ...state.named,
    });
    if (!hasEntries) return;
    progress.next += entries.length;
    progress.inflight.add(progress.next - 1, bytesOf(entries));
  }
}

/** An acceptor takes entries. The caller has checked that it follows this leader and has promised nothing higher. */
export function onAccept(state: PaxosState, from: NodeId, message: Accept): void {
  const { log, effects } = state;
  const { ballot, base, prevIndex, prevBallot, entries } = message;
  if (prevIndex > log.commit && !log.has(prevIndex, prevBallot)) {
    // An earlier message was lost, or this log differs: tells the leader where it stands.
    effects.promise(from, state.position());
    return;
  }
  if (!adopt(state, entries)) return;
  const end = Math.max(prevIndex + entries.length, log.commit);
  if (state.accepted < ballot && end >= base) {
    // From now on this log counts as accepted with that ballot, so entries of other leaders after it must go.
    if (log.last > end) state.truncate(end + 1);
    state.accepted = ballot;
    effects.saveState();
  }
  const isNotice = entries.length === 0 && message.commit > log.commit;
  log.commit = Math.max(log.commit, Math.min(message.commit, end));
  // The message only brings a commit index, and an answer would repeat the last one. If that one was lost, the leader
  // sends an empty message after the next heartbeat, and this node answers it.
  const { acknowledged } = state;
  if (isNotice && acknowledged.ballot === ballot && acknowledged.match === end) return;
  acknowledged.ballot = ballot;
  acknowledged.match = end;
  effects.promise(from, { type: 'accepted', ballot, match: end });
}

/**
 * Appends entries of a log that holds everything decided, and removes conflicting ones. Returns false for impossible
 * entries.
 */
export function adopt(state: PaxosState, entries: readonly Entry[]): boolean {
  const { log } = state;
  for (const entry of entries) {
    // Decided entries are the same in both logs, and may be compacted here.
    if (entry.index <= log.commit) continue;
    if (entry.index <= log.last) {
      if (log.term(entry.index) === entry.term) continue;
      state.truncate(entry.index);
    }
    if (entry.kind === 'config') {
      if (!isConfiguration(entry.data)) {
        state.dropped.impossible++;
        return false;
      }
      state.stopSign = { index: entry.index, next: decodeConfiguration(entry.data) };
    }
    log.append(entry);
  }
  return true;
}

/** A member holds the leader's log up to `match`. */
export function onAccepted(state: PaxosState, from: NodeId, leadership: Leadership, message: Accepted): void {
  const { log } = state;
  const progress = leadership.progress.get(from);
  if (progress === undefined || message.match > log.last) {
    state.dropped.impossible++;
    return;
  }
  progress.heard = state.ticks;
  if (progress.state !== 'following') progress.follow(message.match);
  if (progress.accept(message.match)) decide(state, leadership);
  if (progress.next <= log.last || progress.toldCommit < log.commit) leadership.replicationPending = true;
  if (from === leadership.transferee && progress.match === log.last) askToTakeOver(state, leadership, from);
}

/** Entries up to `log.stable` are durable on the leader, which now accepts them like any other member. */
export function ownDurable(state: PaxosState, leadership: Leadership): void {
  if (!leadership.ownAccepted) return;
  if (leadership.progress.get(state.id)?.accept(state.log.stable) === true) decide(state, leadership);
}

/** Decides every index that a quorum has accepted with the leader's ballot. */
export function decide(state: PaxosState, leadership: Leadership): void {
  const { log, configuration, stopSign } = state;
  let decided = heldBy(state, leadership, configuration.voters);
  // A stop-sign hands the log over to the next members. It only counts once enough of them hold the whole log, so that
  // the old members can be switched off as soon as the change is reported.
  if (
    stopSign !== undefined &&
    decided >= stopSign.index &&
    heldBy(state, leadership, stopSign.next.voters) < stopSign.index
  )
    decided = stopSign.index - 1;
  if (decided > log.commit && decided >= leadership.base) {
    for (let index = log.commit + 1; index <= decided; index++)
      leadership.uncommittedBytes -= log.entry(index)?.data.length ?? 0;
    log.commit = decided;
    leadership.replicationPending = true;
  }
  proposeStopSign(state, leadership);
}

/** The index up to which an accept quorum of these voters holds the log. */
function heldBy({ options }: PaxosState, { progress }: Leadership, voters: readonly NodeId[]): Index {
  const { accept } = quorumsOf(voters.length, options.quorums);
  return reachedBy(voters, accept, (voter) => progress.get(voter)?.match ?? 0);
}

function bytesOf(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const { data } of entries) bytes += data.length;
  return bytes;
}

const NO_ENTRIES: readonly Entry[] = Object.freeze([]);
