// Judges what was seen in a copy against the states that its source had. Pure, and it shares no code with the copy.
//
// Times are places in one journal. A state of a group can have been visible from the moment when its commit was sent, until the
// next commit was answered. A sighting is right if there is one moment, not before that of the last sighting and not after its
// own end, at which every group can have had the rows that were seen.
import { EXTRA, type Row, type Rows, type Table } from './mysql-schema.js';

export interface State {
  readonly sentAt: number;
  readonly answeredAt: number;
  readonly rows: Rows;
  /** The tables that had the extra column. In the others, the copy may have any value in it. */
  readonly extended: ReadonlySet<Table>;
}

/** The copy in one snapshot. */
export interface Sighting {
  readonly endedAt: number;
  readonly rows: Rows;
}

/** The states of each group, by its name. */
export type Histories = ReadonlyMap<string, readonly State[]>;

function linesOf(rows: Rows, { rows: tables, extended }: State): string[] {
  const lineOf = (table: Table, row: Row) =>
    [...table.columns, ...(extended.has(table) ? [EXTRA] : [])]
      .map(({ name }) => `${name}=${JSON.stringify(row[name])}`)
      .join(' ');
  return [...tables.keys()]
    .filter(({ isFollowed }) => isFollowed)
    .flatMap((table) => (rows.get(table) ?? []).map((row) => `${table.name}: ${lineOf(table, row)}`));
}

/** The rows in which the copy differs from a state of one group. */
export function differences(copy: Rows, state: State): string[] {
  const [seen, wanted] = [new Set(linesOf(copy, state)), new Set(linesOf(state.rows, state))];
  return [
    ...[...wanted].filter((line) => !seen.has(line)).map((line) => `  only in the source: ${line}`),
    ...[...seen].filter((line) => !wanted.has(line)).map((line) => `  only in the copy:   ${line}`),
  ];
}

/** Describes the first wrong sighting. Undefined if all are right. */
export function judge(histories: Histories, sightings: readonly Sighting[]): string | undefined {
  const reached = new Map<string, number>();
  let moment = 0;
  for (const { rows, endedAt } of sightings) {
    // A group that moves on to a later state moves the moment, which the other groups must then fit as well.
    for (let before = -1; before !== moment;) {
      before = moment;
      for (const [group, states] of histories) {
        const from = reached.get(group) ?? 0;
        const index = states.findIndex(
          (state, n) =>
            n >= from &&
            state.sentAt <= endedAt &&
            (states[n + 1]?.answeredAt ?? Infinity) >= moment &&
            differences(rows, state).length === 0,
        );
        if (index < 0)
          return `at ${endedAt} the copy of ${group} ${faultOf(states, from, { rows, endedAt }, moment)}`;
        reached.set(group, index);
        moment = Math.max(moment, states[index]?.sentAt ?? 0);
      }
    }
  }
  return undefined;
}

function faultOf(
  states: readonly State[],
  from: number,
  { rows, endedAt }: Sighting,
  moment: number,
): string {
  const compared = states.map((state, index) => ({ ...state, index, lines: differences(rows, state) }));
  const equal = compared.filter(({ lines }) => lines.length === 0);
  const past = equal.findLast(({ sentAt }) => sentAt <= endedAt);
  if (past !== undefined && past.index < from)
    return `went back to the state of ${past.sentAt}, from that of ${states[from]?.sentAt}`;
  if (past !== undefined)
    return `had the state of ${past.sentAt}, which had ended when another group's state of ${moment} began`;
  if (equal[0] !== undefined) return `had the state of ${equal[0].sentAt} before its commit`;
  const [nearest] = compared
    .filter(({ sentAt }) => sentAt <= endedAt)
    .sort((a, b) => a.lines.length - b.lines.length || b.index - a.index);
  return `had a state that the source never had. The nearest is that of ${nearest?.sentAt}:\n${nearest?.lines.join('\n')}`;
}
