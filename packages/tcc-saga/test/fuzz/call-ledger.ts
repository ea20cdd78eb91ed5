// The oracle of calls. It reads the lines that the participants' work has written, and knows nothing of barriers.

/** One operation that a participant has committed. */
export interface Line {
  readonly contract: string;
  readonly branch: string;
  readonly op: string;
  readonly item: string;
  readonly cents: number;
  readonly at: number;
}

/** The facts of one saga that the ledger is judged by. */
export interface Expectation {
  readonly status: string;
  /** The calls that a completed saga has made, as `contract branch item`, besides those of its list. */
  readonly calls: readonly string[];
  /** The lists that were deployed while it ran. A completed saga has made all calls of one of them. */
  readonly lists: readonly (readonly string[])[];
  /** Set if the participants' database has gone back, so that any line may be missing. */
  readonly hasLostLines: boolean;
}

const nameOf = ({ contract, branch, item }: Line): string => `${contract} ${branch} ${item}`;
const isEffect = ({ op }: Line): boolean => op === 'run' || op === 'try';

/** The first thing that is wrong with the lines of one saga. */
export function faultIn(lines: readonly Line[], expected: Expectation): string | undefined {
  const { status, calls, lists, hasLostLines } = expected;
  const effects = new Map<string, Line>();
  const settled = new Map<string, string>();
  for (const line of lines) {
    const name = nameOf(line);
    const effect = effects.get(name);
    if (isEffect(line)) {
      if (effect !== undefined) return `${name} took effect twice`;
      effects.set(name, line);
    } else if (effect === undefined) return `the ${line.op} of ${name} has no effect before it`;
    else if (settled.has(name)) return `${name} got a second ${line.op}`;
    else if (effect.cents !== line.cents || effect.at !== line.at)
      return `the ${line.op} of ${name} differs from its effect`;
    else settled.set(name, line.op);
  }
  if (!['completed', 'confirmed', 'compensated', 'cancelled'].includes(status))
    return `the saga is ${status}`;
  if (hasLostLines) return undefined;

  const last = { completed: undefined, confirmed: 'confirm', compensated: 'compensate', cancelled: 'cancel' }[
    status
  ];
  const open = [...effects.keys()].find((name) => settled.get(name) !== last);
  if (open !== undefined)
    return `the saga is ${status}, but ${open} ended with ${settled.get(open) ?? 'its effect'}`;
  if (status === 'compensated' || status === 'cancelled') return undefined;

  const missing = calls.find((name) => !effects.has(name));
  if (missing !== undefined) return `the saga is ${status} without the effect ${missing}`;
  const listed = [...effects.values()].filter(({ branch }) => branch === 'lines').map(({ item }) => item);
  const isWhole = lists.length === 0 || lists.some((list) => list.join() === listed.join());
  return isWhole ? undefined : `the saga is ${status} without the effects of a whole list: ${listed.join()}`;
}
