import type { Ballot } from './ballot.js';

/*
 * Single-decree Paxos (L. Lamport, "Paxos Made Simple", 2001): the nodes choose one value, and never another.
 *
 *   proposer    1a prepare(b)             2a accept(b, v)                v is chosen
 *                    │        ▲                │        ▲                     ▲
 *                    ▼        │                ▼        │                     │
 *   acceptors   1b promise b, tell what       2b accept v by b  ─────────▶ learner: a majority has
 *                  was accepted before                                     accepted v by the same ballot
 *
 * The roles are functions without clock, network or disk; decisions.ts joins them to all three.
 */

/** An acceptor's state for one decision. It must be durable before it is sent to anybody. */
export interface AcceptorState {
  /** The acceptor accepts nothing with a lower ballot. */
  readonly promised: Ballot;
  readonly accepted?: { readonly ballot: Ballot; readonly value: Uint8Array };
}

/** The state of an acceptor that has received no request yet. */
export const FRESH: AcceptorState = Object.freeze({ promised: 0 });

/** The acceptor in phase 1: promises a ballot unless it has promised a higher one. Its state is its answer. */
export function promise(state: AcceptorState, ballot: Ballot): AcceptorState {
  return ballot > state.promised ? { ...state, promised: ballot } : state;
}

/** The acceptor in phase 2: accepts a value unless it has promised a higher ballot. Its state is its answer. */
export function accept(state: AcceptorState, ballot: Ballot, value: Uint8Array): AcceptorState {
  return ballot >= state.promised ? { promised: ballot, accepted: { ballot, value } } : state;
}

/**
 * The proposer between the phases: the value that it may propose, given the answers of a majority. The value accepted
 * with the highest ballot may be chosen already, so it takes precedence over the proposer's own.
 */
export function proposalOf(promises: readonly AcceptorState[], own: Uint8Array): Uint8Array {
  let highest: AcceptorState['accepted'];
  for (const { accepted } of promises)
    if (accepted !== undefined && accepted.ballot > (highest?.ballot ?? 0)) highest = accepted;
  return highest?.value ?? own;
}

/** The learner: the value that a majority of `voters` has accepted with one ballot, if these states show it. */
export function chosenAmong(states: readonly AcceptorState[], voters: number): Uint8Array | undefined {
  const votes = new Map<Ballot, number>();
  for (const { accepted } of states) {
    if (accepted === undefined) continue;
    const count = (votes.get(accepted.ballot) ?? 0) + 1;
    if (count > voters / 2) return accepted.value;
    votes.set(accepted.ballot, count);
  }
  return undefined;
}

/** Whether these states, together with `missing` further ones, could show a chosen value. */
export function mayShowChosen(states: readonly AcceptorState[], missing: number, voters: number): boolean {
  const ballots = states.flatMap(({ accepted }) => accepted?.ballot ?? []);
  const most = Math.max(0, ...ballots.map((ballot) => ballots.filter((other) => other === ballot).length));
  return most + missing > voters / 2;
}
