import { encodeConfiguration } from '@quorate/replicated-log/core';
import type { NodeId } from '@quorate/transport';
import type { Fetch, Fetched, Prepare, Promised } from '../messages.js';
import { quorumsOf } from '../options.js';
import { nextBallot } from './ballot.js';
import { append, heartbeat, trackMembers } from './leadership.js';
import { adopt, ownDurable } from './sequence.js';
import type { Candidacy, Leadership, PaxosState } from './state.js';
import { seals } from './stop-sign.js';

/*
 * Phase 1, once for each leader and for the whole log:
 *
 *   candidate   prepare ──▶ promised (by a quorum) ──▶ copy the newest log among theirs ──▶ lead
 *
 * Any node may lead, however old its log is: it copies what it lacks. The log with the highest `accepted` ballot, and
 * of these the longest, holds everything that is decided.
 */

const EMPTY = new Uint8Array();

/** Makes a new ballot and asks the voters for their promises. */
export function prepare(state: PaxosState, transfer: boolean): void {
  const { id, configuration, options } = state;
  const rank = [...configuration.voters].sort().indexOf(id);
  const known = Math.max(state.promised, state.highest, state.log.lastTerm);
  const ballot = nextBallot(known, options.priority, rank);
  if (rank < 0 || ballot === undefined) return;
  state.stepDown();
  state.promise(ballot, id);
  state.candidacy = { promises: new Map(), source: undefined, copied: 0, fetching: false };
  state.silence = 0;
  askForPromises(state, transfer);
  // Its own promise counts once it is durable, like those of the others.
  state.effects.whenDurable(() => {
    if (state.promised === ballot) onPromised(state, id, state.position());
  });
}

/**
 * Asks all voters that have to promise. For those that already did, the repeated request keeps them from looking for
 * another candidate.
 */
export function askForPromises(state: PaxosState, transfer: boolean): void {
  const { promised: ballot, id } = state;
  for (const voter of new Set(electorates(state).flat()))
    if (voter !== id) state.effects.send(voter, { type: 'prepare', ballot, transfer, ...state.named });
}

/**
 * The sets of voters, each of which must give a quorum of promises. While a stop-sign is not known to be decided, the
 * voters that it names may already have gone further, and their promises would reveal that.
 */
function electorates(state: PaxosState): (readonly NodeId[])[] {
  const { configuration, stopSign } = state;
  return seals(state) && stopSign !== undefined
    ? [configuration.voters, stopSign.next.voters]
    : [configuration.voters];
}

/** An acceptor promises not to accept anything of a lower ballot. */
export function onPrepare(state: PaxosState, from: NodeId, message: Prepare): void {
  const { ballot, transfer } = message;
  if (!state.hasSameQuorums(from, message)) return;
  if (ballot < state.promised || (ballot === state.promised && !state.isPromisedTo(from))) {
    refuse(state, from);
    return;
  }
  if (ballot > state.promised) {
    // A node that still hears its leader ignores the request: the candidate has found enough other voters without a
    // leader. Leases depend on this too.
    if (state.hearsLeader && from !== state.leader && !transfer) return;
    state.stepDown();
  }
  state.promise(ballot, from);
  state.silence = 0;
  state.effects.promise(from, state.position());
}

/** Tells a node that its ballot is over. */
export function refuse(state: PaxosState, to: NodeId): void {
  state.dropped.stale++;
  const led = state.silence < state.options.electionTicks;
  state.effects.promise(to, { type: 'refused', ballot: state.promised, led });
}

/** An acceptor answers a candidate, or tells a leader where its log stands. */
export function onPromised(state: PaxosState, from: NodeId, message: Promised): void {
  const { candidacy, leadership } = state;
  if (leadership !== undefined) {
    repair(state, leadership, from, message);
  } else if (candidacy !== undefined) {
    candidacy.promises.set(from, message);
    catchUp(state, candidacy);
  }
}

/** Starts to lead once enough voters have promised and this log has everything that the newest of their logs has. */
export function catchUp(state: PaxosState, candidacy: Candidacy): void {
  const { log } = state;
  if (!hasPromises(state, candidacy)) return;
  const [source, newest] = [...candidacy.promises].reduce((one, other) =>
    isNewer(other[1], one[1]) ? other : one,
  );
  if (!log.has(newest.last, newest.lastBallot)) {
    if (candidacy.source !== source) Object.assign(candidacy, { source, copied: 0, fetching: false });
    if (!candidacy.fetching) fetchFrom(state, source, candidacy);
    candidacy.fetching = true;
    return;
  }
  if (log.last > newest.last) state.truncate(newest.last + 1);
  for (const { commit } of candidacy.promises.values())
    log.commit = Math.max(log.commit, Math.min(commit, log.last));
  // A stop-sign is decided but not applied yet: then other voters must be asked.
  if (state.stopSign !== undefined && state.stopSign.index <= log.commit) return;
  // A stop-sign that was just copied may name more voters that have to promise.
  if (hasPromises(state, candidacy)) lead(state, candidacy);
  else askForPromises(state, false);
}

function hasPromises(state: PaxosState, { promises }: Candidacy): boolean {
  return electorates(state).every(
    (voters) =>
      voters.filter((id) => promises.has(id)).length >=
      quorumsOf(voters.length, state.options.quorums).prepare,
  );
}

function isNewer(one: Promised, other: Promised): boolean {
  return one.accepted > other.accepted || (one.accepted === other.accepted && one.last > other.last);
}

/** Asks a node for the entries that this one lacks: only for decided ones, or as a candidate for all. */
export function fetchFrom(state: PaxosState, from: NodeId, candidacy?: Candidacy): void {
  const { log, promised: ballot } = state;
  const { commit } = log;
  // After the copied part, this log may still differ.
  const last = candidacy !== undefined && candidacy.copied > commit ? candidacy.copied : log.last;
  const lastBallot = log.term(last) ?? 0;
  const undecided = candidacy !== undefined;
  state.effects.send(from, { type: 'fetch', ballot, undecided, last, lastBallot, commit });
}

/** Sends the entries after the part that both logs share, or the snapshot if they are compacted. */
export function onFetch(state: PaxosState, from: NodeId, message: Fetch): void {
  const { log, effects, options, promised: ballot } = state;
  if (message.undecided && message.ballot !== ballot) return;
  const prevIndex = log.has(message.last, message.lastBallot) ? message.last : message.commit;
  const prevBallot = log.term(prevIndex);
  const end = message.undecided ? log.last : log.commit;
  if (prevIndex > end) return;
  if (prevBallot === undefined) {
    effects.sendSnapshot(from);
    return;
  }
  const entries = prevIndex === end ? [] : log.slice(prevIndex + 1, end + 1, options.maxBytesPerMessage);
  effects.send(from, { type: 'fetched', ballot, prevIndex, prevBallot, commit: log.commit, entries });
}

/** Entries that this node asked for. */
export function onFetched(state: PaxosState, from: NodeId, message: Fetched): void {
  const { log, candidacy } = state;
  const { prevIndex, prevBallot, commit } = message;
  // A late answer to a former candidacy has undecided entries, which must not replace those accepted since.
  const entries = message.entries.filter(({ index }) => candidacy !== undefined || index <= commit);
  const end = prevIndex + entries.length;
  const isWanted =
    candidacy === undefined
      ? state.leadership === undefined && state.leader === undefined
      : message.ballot === state.promised && from === candidacy.source;
  // A duplicated answer must not cause another request, or messages would multiply.
  if (!isWanted || end <= (candidacy?.copied ?? log.commit)) return;
  if ((prevIndex > log.commit && !log.has(prevIndex, prevBallot)) || !adopt(state, entries)) return;
  log.commit = Math.max(log.commit, Math.min(commit, end));
  if (candidacy !== undefined) {
    state.silence = 0;
    candidacy.copied = end;
    candidacy.fetching = false;
    catchUp(state, candidacy);
  } else {
    state.promiseLearnedBallot();
    if (end < commit) fetchFrom(state, from);
  }
}

/** Everything that may be decided is in this log, and no earlier leader can decide anything more. */
function lead(state: PaxosState, { promises }: Candidacy): void {
  const { log, id, effects } = state;
  const leadership: Leadership = {
    base: log.last,
    progress: new Map(),
    ownAccepted: false,
    heartbeatElapsed: 0,
    uncommittedBytes: 0,
    replicationPending: true,
    transferee: undefined,
    transferElapsed: 0,
    askedToTakeOver: false,
    change: undefined,
  };
  for (let index = log.commit + 1; index <= log.last; index++)
    leadership.uncommittedBytes += log.entry(index)?.data.length ?? 0;
  state.candidacy = undefined;
  state.leadership = leadership;
  state.yielding.atTick = Math.max(state.yielding.atTick, state.ticks + 2 * state.options.electionTicks);
  state.leader = id;
  state.accepted = state.promised;
  effects.saveState();
  trackMembers(state, leadership);
  for (const [from, promise] of promises) repair(state, leadership, from, promise);
  begin(state, leadership);
  effects.whenDurable(() => {
    if (state.leadership !== leadership) return;
    leadership.ownAccepted = true;
    ownDurable(state, leadership);
  });
  heartbeat(state, leadership);
}

/**
 * Appends the first entry of this ballot, which tells every proposer that no more entries of earlier ballots will
 * follow. The very first entry names the members, so that a node that is later started with a different list is not
 * misled.
 */
export function begin(state: PaxosState, leadership: Leadership): void {
  const { log, configuration } = state;
  if (log.lastTerm === state.promised || seals(state)) return;
  if (log.last > 0) {
    append(state, leadership, 'noop', EMPTY);
  } else {
    append(state, leadership, 'config', encodeConfiguration(configuration));
    state.stopSign = { index: log.last, next: configuration };
  }
}

/** A member reported where its log stands: sends it everything after the part that both logs share. */
function repair(state: PaxosState, leadership: Leadership, from: NodeId, message: Promised): void {
  const { log, reads } = state;
  const progress = leadership.progress.get(from);
  if (progress === undefined || from === state.id) return;
  progress.heard = state.ticks;
  if (message.commit > log.last) {
    // Other members decide by now, and this node is one of the former ones.
    state.stepDown();
    fetchFrom(state, from);
    return;
  }
  const common = log.has(message.last, message.lastBallot) ? message.last : message.commit;
  // The member sent this before it received the snapshot that is under way.
  if (progress.state === 'snapshot' && common < log.first - 1) return;
  if (common < progress.match || (progress.state === 'following' && progress.repaired === reads.latest))
    return;
  progress.repaired = reads.latest;
  progress.follow(common);
  leadership.replicationPending = true;
}
