/**
 * The members of a group, and the steps by which they change from A to B.
 *
 * ```text
 * A ──▶ copying ──────────▶ joint ───────────────▶ syncing ─────────────────▶ B
 *       A decides, and      A and B both decide;   each node of B fetches
 *       new nodes copy      leavers take no calls  all that A acknowledged
 * ```
 *
 * A roster is stored by each node and travels in its handshake; the later one wins. The next step exists only once every
 * node has stored the present one and finished its work for it. So nodes are at most one step apart, and the quorums of
 * neighbouring steps overlap (N. Lynch, A. Shvartsman, "RAMBO", 2002). A leaver that cannot be reached is `absent`:
 * nobody waits for it, and nobody talks to it any more.
 *
 * Changes are ordered as in Paxos. A proposer has all nodes promise its ballot, and continues the latest roster that
 * they report. A node that has promised finishes no step of an earlier ballot.
 */

/** Orders changes. No two nodes use the same one. */
export interface Ballot {
  readonly round: number;
  readonly by: string;
}

const STAGES = ['copying', 'joint', 'syncing'] as const;

/** A change that has begun. */
export interface Transition {
  readonly stage: (typeof STAGES)[number];
  readonly to: readonly string[];
  readonly absent: readonly string[];
  /** Whether the operator has given up the writes that only absent nodes have. */
  readonly forced: boolean;
}

/** The members as they are stored. A group has none until its first change. */
export interface Roster {
  readonly ballot: Ballot;
  /** The members, and after them the targets of changes that were superseded when they already decided. */
  readonly sets: readonly (readonly string[])[];
  readonly change?: Transition | undefined;
  /** The nodes that were removed, the latest first, up to {@link KEPT_LEAVERS}. */
  readonly left?: readonly string[] | undefined;
}

/** A roster is stored with every write, so it cannot keep all names. */
const KEPT_LEAVERS = 16;

/** The ballot of the members that the options name. */
const FIRST: Ballot = { round: 0, by: '' };

/** The roster of a group that has never changed. */
export const firstRoster = (members: readonly string[]): Roster => ({ ballot: FIRST, sets: [members] });

/** Negative if `a` is the earlier ballot. A missing one is the earliest. */
export function compareBallots(a: Ballot = FIRST, b: Ballot = FIRST): number {
  return a.round - b.round || Number(a.by > b.by) - Number(a.by < b.by);
}

const rankOf = (roster?: Roster): number =>
  roster?.change === undefined ? STAGES.length : STAGES.indexOf(roster.change.stage);

/** Whether `a` replaces `b`. */
export function isLater(a: Roster | undefined, b: Roster | undefined): a is Roster {
  return (compareBallots(a?.ballot, b?.ballot) || rankOf(a) - rankOf(b)) > 0;
}

/** The members once the change, if any, is over. */
export const targetOf = ({ sets, change }: Roster): readonly string[] => change?.to ?? sets[0] ?? [];

/** The sets of members of which each must give a quorum. */
function decidingSets({ sets, change }: Roster): Roster['sets'] {
  if (change === undefined || change.stage === 'copying') return sets;
  return sets.some((set) => isSameSet(set, change.to)) ? sets : [...sets, change.to];
}

/** The nodes that exchange data. */
export function activeOf(roster: Roster): readonly string[] {
  const all = new Set([...roster.sets.flat(), ...targetOf(roster)]);
  return [...all].filter((id) => roster.change?.absent.includes(id) !== true);
}

/** Whether two lists have the same names, in any order. */
export function isSameSet(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((id) => b.includes(id));
}

/**
 * The first step of a change that continues `base`. Of the nodes in `unreached`, only those that decide are noted. The
 * operator has given up the writes of those in `forcedOut`.
 */
export function beginChange(
  base: Roster,
  ballot: Ballot,
  to: readonly string[],
  unreached: readonly string[],
  forcedOut: readonly string[],
): Roster {
  const sets = decidingSets(base);
  const absent = [...new Set([...(base.change?.absent ?? []), ...unreached])].filter((id) =>
    sets.some((set) => set.includes(id)),
  );
  const givenUp = [...forcedOut, ...(base.change?.forced === true ? base.change.absent : [])];
  const leaving = new Set([...base.sets.flat(), ...targetOf(base)].filter((id) => !to.includes(id)));
  const left = [...new Set([...leaving, ...(base.left ?? [])])].filter((id) => !to.includes(id));
  return {
    ballot,
    sets,
    change: { stage: 'copying', to, absent, forced: absent.every((id) => givenUp.includes(id)) },
    left: left.slice(0, Math.max(KEPT_LEAVERS, leaving.size)),
  };
}

/** The step after one that every active node has finished. */
export function nextStep(roster: Roster, change: Transition): Roster {
  const stage = STAGES[rankOf(roster) + 1];
  return stage === undefined
    ? { ...roster, sets: [change.to], change: undefined }
    : { ...roster, change: { ...change, stage } };
}

/** A roster as one node sees it. Each step has another object. */
export interface RosterView {
  readonly stored: Roster;
  /** Names the step. */
  readonly step: string;
  readonly change: Transition | undefined;
  /** Each of these sets must give a quorum. */
  readonly sets: Roster['sets'];
  readonly active: readonly string[];
  readonly others: readonly string[];
  /** Whether this node takes calls, and may lead. */
  readonly serves: boolean;
  /** Whether this node is a member once the change is over. */
  readonly stays: boolean;
}

/** The view of `self`. */
export function viewOf(stored: Roster, self: string): RosterView {
  const { ballot, change } = stored;
  const active = activeOf(stored);
  const stays = targetOf(stored).includes(self);
  const wasMember = active.includes(self) && stored.sets.some((set) => set.includes(self));
  return {
    stored,
    step: `${String(ballot.round)} ${change?.stage ?? 'done'} ${ballot.by}`,
    change,
    sets: decidingSets(stored),
    active,
    others: active.filter((id) => id !== self),
    serves: change?.stage === 'copying' ? wasMember : stays,
    stays,
  };
}
