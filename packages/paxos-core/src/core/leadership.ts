import type { EntryKind } from '@quorate/durable-log';
import type { ProposalId } from '@quorate/replicated-log';
import { members } from '@quorate/replicated-log/core';
import type { NodeId } from '@quorate/transport';
import type { Heartbeat, HeartbeatReply } from '../messages.js';
import { PaxosProgress } from './progress.js';
import { answerReads } from './reads.js';
import type { Leadership, PaxosState } from './state.js';

/*
 * The leader's work besides deciding: it tracks its members, shows them that it is alive, and hands over or resigns.
 */

/** Appends an entry to the leader's own log; the others get it when the effects are taken. */
export function append(
  state: PaxosState,
  leadership: Leadership,
  kind: EntryKind,
  data: Uint8Array,
  id?: ProposalId,
): void {
  const { log, promised: term } = state;
  const index = log.last + 1;
  log.append(id === undefined ? { index, term, kind, data } : { index, term, kind, data, id });
  leadership.uncommittedBytes += data.length;
  leadership.replicationPending = true;
}

/** Tracks progress for all current and future members, and for no other nodes. */
export function trackMembers(state: PaxosState, leadership: Leadership): void {
  const { configuration, stopSign, log, options } = state;
  const present = members(configuration);
  for (const next of [stopSign?.next, leadership.change?.next])
    if (next !== undefined) for (const id of members(next)) present.add(id);
  const { progress } = leadership;
  for (const id of progress.keys()) if (!present.has(id)) progress.delete(id);
  for (const id of present) {
    if (progress.has(id)) continue;
    const { maxInflightMessages, maxInflightBytes } = options;
    progress.set(id, new PaxosProgress(log.last + 1, state.ticks, maxInflightMessages, maxInflightBytes));
  }
  leadership.replicationPending = true;
}

/** Sends heartbeats to all members; the answers confirm reads, and show which members the leader reaches. */
export function heartbeat(state: PaxosState, leadership: Leadership): void {
  const { log, reads, effects, promised: ballot, id } = state;
  const { base, progress } = leadership;
  leadership.heartbeatElapsed = 0;
  const round = reads.begin(state.ticks, log.commit >= base ? log.commit : undefined);
  for (const [to, member] of progress) {
    if (to === id) {
      member.round = round;
      continue;
    }
    const commit = Math.min(member.match, log.commit);
    effects.send(to, { type: 'heartbeat', ballot, base, commit, round, ...state.named });
  }
  answerReads(state, leadership);
}

/** The leader is alive. */
export function onHeartbeat(state: PaxosState, from: NodeId, message: Heartbeat): void {
  const { log, effects, options } = state;
  // The leader only names entries that this node has acknowledged. They were durable, so the disk has lost them.
  if (message.commit > log.last) {
    state.dropped.impossible++;
    state.lostUpTo = message.commit;
    return;
  }
  log.commit = Math.max(log.commit, message.commit);
  const { ballot, round } = message;
  const { priority } = options;
  effects.send(from, { type: 'heartbeat-reply', ballot, round, ...(priority > 0 && { priority }) });
}

/** A member follows this leader. */
export function onHeartbeatReply(
  state: PaxosState,
  from: NodeId,
  leadership: Leadership,
  message: HeartbeatReply,
): void {
  const { log, reads } = state;
  const progress = leadership.progress.get(from);
  if (progress === undefined || message.round > reads.latest) {
    state.dropped.impossible++;
    return;
  }
  progress.heard = state.ticks;
  progress.priority = message.priority ?? 0;
  // Answers may have been lost, and with a full window nothing would ever be sent again.
  if (progress.inflight.full) progress.inflight.freeFirst();
  if (progress.match < log.last || progress.state === 'unknown') {
    progress.due = true;
    leadership.replicationPending = true;
  }
  if (from === leadership.transferee && progress.match === log.last) askToTakeOver(state, leadership, from);
  if (message.round > progress.round) {
    progress.round = message.round;
    answerReads(state, leadership);
  }
}

/**
 * Hands leadership to a voter once it holds the whole log; without `to`, to the one that has most of it. Naming this
 * node cancels the hand-over.
 */
export function transfer(
  state: PaxosState,
  leadership: Leadership,
  to = bestSuccessor(state, leadership),
): void {
  if (to === state.id) leadership.transferee = undefined;
  if (to === undefined || to === leadership.transferee || !canTakeOver(state, leadership, to)) return;
  // Asking again does not extend the time for which proposals are refused.
  if (leadership.transferee === undefined) leadership.transferElapsed = 0;
  leadership.transferee = to;
  if (leadership.progress.get(to)?.match === state.log.last) askToTakeOver(state, leadership, to);
}

/**
 * Hands over to the voter with the highest priority, if it is above this node's. Waits after the election, and longer
 * each time: that node may reach this one, and still not enough others to lead.
 */
export function yieldToPriority(state: PaxosState, leadership: Leadership): void {
  const { yielding, options, ticks, log } = state;
  if (ticks < yielding.atTick || leadership.transferee !== undefined) return;
  const [preferred] = [...leadership.progress]
    .filter(([id, { priority }]) => priority > options.priority && canTakeOver(state, leadership, id))
    .sort(([, one], [, other]) => other.priority - one.priority);
  if (preferred === undefined || preferred[1].match < log.commit) return;
  yielding.waitTicks *= 2;
  yielding.atTick = ticks + yielding.waitTicks;
  transfer(state, leadership, preferred[0]);
}

function bestSuccessor(state: PaxosState, leadership: Leadership): NodeId | undefined {
  const able = [...leadership.progress].filter(([id]) => canTakeOver(state, leadership, id));
  return able.sort(([, one], [, other]) => other.match - one.match)[0]?.[0];
}

/** Whether a voter was heard from lately, and its session has not ended since. */
function canTakeOver(state: PaxosState, { progress }: Leadership, id: NodeId): boolean {
  const { heard = 0, lostAt = 0 } = progress.get(id) ?? {};
  const isHeard = heard > lostAt && state.ticks - heard < state.options.electionTicks;
  return id !== state.id && isHeard && state.isVoter(id);
}

/** Asks a voter to lead at once. The others may then promise to follow it even though they still hear this leader. */
export function askToTakeOver(state: PaxosState, leadership: Leadership, to: NodeId): void {
  leadership.askedToTakeOver = true;
  state.effects.send(to, { type: 'take-over', ballot: state.promised });
}

/** Gives up leadership and tells the others, so that they need not wait for a timeout. */
export function resign(state: PaxosState): void {
  const { effects, promised: ballot, leadership, id } = state;
  for (const to of leadership?.progress.keys() ?? [])
    if (to !== id) effects.send(to, { type: 'resign', ballot });
  state.stepDown();
  state.silence = state.options.electionTicks;
}
