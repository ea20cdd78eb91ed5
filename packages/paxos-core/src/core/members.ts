import type { Index } from '@quorate/durable-log';
import { type Configuration, decodeConfiguration, isConfiguration } from '@quorate/replicated-log/core';
import type { NodeId } from '@quorate/transport';
import type { Snapshot } from '../messages.js';
import { askToTakeOver, resign, trackMembers } from './leadership.js';
import { begin, prepare } from './prepare.js';
import { decide, replicate } from './sequence.js';
import type { Leadership, PaxosState } from './state.js';
import { sameNodes } from './stop-sign.js';

/*
 * New members take over when the stop-sign that names them is applied, or with a snapshot.
 */

/** The state machine has applied everything up to `index`, so the last stop-sign up to there is in force. */
export function onApplied(state: PaxosState, index: Index): void {
  const { log, stopSign } = state;
  const before = log.applied;
  state.effects.applied(index);
  if (stopSign === undefined) return;
  for (let at = index; at > before; at--) {
    const entry = log.entry(at);
    if (entry?.kind !== 'config') continue;
    if (at === stopSign.index) state.stopSign = undefined;
    enter(state, decodeConfiguration(entry.data));
    return;
  }
}

/** All chunks of a snapshot arrived. Its content is decided, whichever node sent it. */
export function onSnapshot(state: PaxosState, from: NodeId, { meta }: Snapshot): void {
  const { log, effects, leadership } = state;
  if (leadership !== undefined || !isConfiguration(meta.membership)) {
    state.dropped.impossible++;
    return;
  }
  if (log.has(meta.index, meta.term)) {
    log.commit = Math.max(log.commit, meta.index);
  } else if (meta.index > log.commit) {
    effects.installSnapshot(meta);
    state.stopSign = undefined;
    for (const id of state.inDoubt.clear()) state.refuse(id, 'unknown-outcome');
    state.promiseLearnedBallot();
    enter(state, decodeConfiguration(meta.membership));
  }
  if (state.candidacy !== undefined) state.silence = 0;
  effects.promise(from, state.position());
}

/** Continues with new members. */
function enter(state: PaxosState, next: Configuration): void {
  const { configuration: before, leadership, id } = state;
  // Tells the removed members too, because nobody will tell them later.
  if (leadership !== undefined) replicate(state, leadership);
  state.configuration = next;
  const isVoter = next.voters.includes(id);
  if (sameNodes(before.voters, next.voters)) {
    if (leadership === undefined) return;
    trackMembers(state, leadership);
    begin(state, leadership);
    decide(state, leadership);
  } else if (leadership !== undefined && !isVoter) {
    const successor = furthest(leadership, next.voters);
    if (successor !== undefined) askToTakeOver(state, leadership, successor);
    resign(state);
  } else if (state.role !== 'follower') {
    // The promises of the former voters do not bind the new ones.
    if (isVoter) prepare(state, false);
    else state.stepDown();
  }
}

function furthest({ progress }: Leadership, voters: readonly NodeId[]): NodeId | undefined {
  const match = (id: NodeId): Index => progress.get(id)?.match ?? 0;
  return [...voters].sort((one, other) => match(other) - match(one))[0];
}
