// The outcome that the manual promises for a program. It knows nothing of the engine.
import { type Program, roundsOf, runsOf, type Statement, statementsOf } from './programs.js';

/** All that was observed of one program. */
export interface Observed {
  /** The effects that stand, such as `debit n3`. */
  readonly ledger: ReadonlySet<string>;
  /** The position of the saga's last run, and its end. */
  readonly lastRun: number;
  readonly status: string;
  readonly isCancelled: boolean;
  /** Whether the saga or a child was stuck with a branch that was half done, and was cancelled for it. */
  readonly wasStuck: boolean;
}

/** The outcome of a block, by the names of statements: those that must have their effect if the run completes, and those that may. */
interface Promised {
  readonly throws: boolean;
  readonly must: readonly string[];
  readonly may: readonly string[];
}

const hasEffect = ({ is }: Statement): boolean => is === 'transfer' || is === 'book' || is === 'ask';
const namesOf = (program: Program): string[] =>
  statementsOf(program)
    .filter(hasEffect)
    .map(({ name }) => name);

/** The reference interpreter, for blocks that await all their helpers. */
function interpret(program: Program): Promised {
  const [must, may]: [string[], string[]] = [[], []];
  let lateThrows = false;
  for (const one of program) {
    const part = interpretOne(one);
    must.push(...part.must);
    may.push(...part.may);
    if (part.throws && one.is === 'late') lateThrows = true;
    else if (part.throws && one.is !== 'try') return { throws: true, must, may };
  }
  return { throws: lateThrows, must, may };
}

function interpretOne(one: Statement): Promised {
  if (!('body' in one)) return { throws: one.is === 'refuse', must: namesOf([one]), may: namesOf([one]) };
  if (one.is === 'loop') return inTurn(roundsOf(one), (failed) => failed);
  // The earlier runs of a child stay when a later one is undone.
  if (one.is === 'child')
    return inTurn(runsOf(one.body), (_, run) => ({ throws: true, must: [], may: lasting(run) }));
  if (one.is !== 'map' && one.is !== 'all') return interpret(one.body);
  const items = one.body.map((item) => interpret([item]));
  const throws = items.some((item) => item.throws);
  // After an error, an item that has done nothing yet may end at its first wait.
  return {
    throws,
    must: throws ? [] : items.flatMap(({ must }) => must),
    may: items.flatMap(({ may }) => may),
  };
}

/** Blocks one after the other, up to the first that throws. `left` says what is left of that one. */
function inTurn(blocks: readonly Program[], left: (failed: Promised, block: Program) => Promised): Promised {
  const [first, ...rest] = blocks;
  if (first === undefined) return { throws: false, must: [], may: [] };
  const head = interpret(first);
  if (head.throws) return left(head, first);
  const { throws, must, may } = inTurn(rest, left);
  return { throws, must: [...head.must, ...must], may: [...head.may, ...may] };
}

/** The statements whose effects may outlast the compensation of this run: those in earlier runs of its children. */
function lasting(run: Program): string[] {
  return statementsOf(run).flatMap((one) =>
    one.is === 'child' ? namesOf(runsOf(one.body).slice(0, -1).flat()) : [],
  );
}

/** Whether a helper may be left behind: it is forgotten, it may lose a race, or an error comes before its await. */
function mayStray(program: Program): boolean {
  const kinds = new Set(statementsOf(program).map(({ is }) => is));
  const isLoose = kinds.has('late') || kinds.has('all');
  return kinds.has('forget') || kinds.has('race') || (isLoose && kinds.has('refuse'));
}

/** Returns what is wrong, if anything. */
export function judge(program: Program, observed: Observed): string | undefined {
  const { ledger, lastRun, status, isCancelled, wasStuck } = observed;
  if (isCancelled && status === 'completed') return 'it completed although it was cancelled';
  if (wasStuck && !mayStray(program)) return 'it was stuck although it awaits all its helpers';
  const standing = new Set([...ledger].map((entry) => entry.split(' ')[1] ?? ''));
  for (const name of standing) {
    const has = (what: string): boolean => ledger.has(`${what} ${name}`);
    if (has('debit') !== has('credit')) return `${name} has only its ${has('debit') ? 'debit' : 'credit'}`;
    if (has('near') && has('far')) return `${name} keeps both rooms`;
  }
  const runs = runsOf(program);
  if (status === 'completed' && lastRun < runs.length - 1) return 'it completed before its last run';
  for (const [at, run] of runs.entries()) {
    const isKept = at < lastRun || (at === lastRun && status === 'completed');
    const promised = mayStray(run) ? undefined : interpret(run);
    if (isKept && promised?.throws === true) return `run ${String(at)} completed although it throws`;
    if (at === lastRun && !isKept && !isCancelled && promised?.throws === false)
      return `run ${String(at)} was compensated for no reason`;
    const lost = isKept ? promised?.must.find((name) => !standing.has(name)) : undefined;
    if (lost !== undefined) return `${lost} had no effect`;
    const allowed = isKept ? (promised?.may ?? namesOf(run)) : at === lastRun ? lasting(run) : [];
    const stray = namesOf(run).find((name) => standing.has(name) && !allowed.includes(name));
    if (stray !== undefined) return `it is ${status}, and the effect of ${stray} stands`;
  }
  return undefined;
}
