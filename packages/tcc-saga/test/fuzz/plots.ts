// Random programs whose end does not depend on timing, and the end that the manual promises for each. It knows nothing of the engine.

const EFFECTS = ['step', 'transaction', 'flaky', 'limited', 'keyed'] as const;
const FAILURES = ['refusal', 'attempts', 'timeout', 'throw'] as const;
const WAITS = ['sleep', 'signal', 'silence', 'signal or sleep', 'sleep or signal'] as const;
const TALK = ['state', 'state', 'reply', 'refuse', 'ignore', 'task'] as const;
const ENDINGS = ['return', 'return', 'pivot', 'pivot', 'cancel', 'deadline', 'continue', 'siblings'] as const;

/**
 * An effect has a compensation, and a `mark` has none. A `listener` is a loop in the background that takes two signals. Of the blocks:
 *
 * - `together` runs its parts side by side;
 * - `scope` is the only function in a race, and `loser` is a function that loses one after its body;
 * - `stray` is a helper that is left waiting after its body, and `failing stray` one that fails after it has lost.
 */
export interface Part {
  readonly is:
    | (typeof EFFECTS | typeof FAILURES | typeof WAITS | typeof TALK)[number]
    | ('mark' | 'listener')
    | ('try' | 'finally' | 'together' | 'scope' | 'loser' | 'child' | 'stray' | 'failing stray');
  readonly name: string;
  readonly body: readonly Part[];
}

export interface Plot {
  readonly body: readonly Part[];
  readonly ending: (typeof ENDINGS)[number];
}

export interface End {
  readonly status: string;
  /** The effects that stand, and the marks. */
  readonly ledger: readonly string[];
}

export function drawPlot(random: () => number): Plot {
  const pick = <T>(all: readonly T[]): T => all[Math.floor(random() * all.length)] as T;
  const ending = pick(ENDINGS);
  let count = 0;
  const part = (is: Part['is'], body: readonly Part[] = []): Part => ({
    is,
    name: `n${String(count++)}`,
    body,
  });
  const block = (within: readonly Part['is'][]): Part[] =>
    Array.from({ length: pick([1, 2, 2, 3]) }, () => one(within));
  const one = (within: readonly Part['is'][]): Part => {
    const isAstray = within.some((is) => is.endsWith('stray'));
    if (within.length > 2 || random() > 0.6 - 0.17 * within.length) {
      if (random() < 0.05 && !isAstray) return part('listener');
      return part(
        pick(random() < 0.12 ? FAILURES : pick<readonly Part['is'][]>([EFFECTS, EFFECTS, WAITS, ['mark']])),
      );
    }
    // A child that is stuck would hold up its parent, and a step cannot fail for good while the pivot passes.
    const strays: Part['is'][] = within.includes('child')
      ? []
      : ['stray', ending === 'pivot' ? 'stray' : 'failing stray'];
    const is = pick<Part['is']>([
      'try',
      'finally',
      'together',
      'together',
      'scope',
      'loser',
      'child',
      ...strays,
    ]);
    const body = (): Part[] => block([...within, is]);
    const caught = (parts: Part[]): Part[] => (run(parts, new Books()) ? parts : [part('try', parts)]);
    if (is === 'together') return part(is, [part('try', body()), part('try', body())]);
    return part(is, is === 'loser' || strays.includes(is) ? caught(body()) : body());
  };
  return { body: block([]), ending };
}

/** Adds parts that publish a state, reply to a request, refuse or ignore one, and run a task. */
export function withTalk({ body, ending }: Plot, random: () => number): Plot {
  const talk = (name: string): Part[] =>
    random() < 0.3 ? [{ is: TALK[Math.floor(random() * TALK.length)] ?? 'state', name, body: [] }] : [];
  const widen = (parts: readonly Part[]): Part[] =>
    parts.flatMap((one) => [
      ...talk(`${one.name}a`),
      { ...one, body: widen(one.body) },
      ...talk(`${one.name}z`),
    ]);
  return { body: widen(body), ending };
}

/** The plots that have one part less. */
export function smallerPlots({ body, ending }: Plot): Plot[] {
  const smaller = (parts: readonly Part[]): Part[][] =>
    parts.flatMap((one, at) => [
      parts.toSpliced(at, 1),
      ...smaller(one.body).map((less) => parts.with(at, { ...one, body: less })),
    ]);
  return smaller(body).map((less) => ({ body: less, ending }));
}

class Books {
  /** Effects and completed children, in their order. */
  readonly undoable: string[] = [];
  readonly marks: string[] = [];
  readonly astray = new Set<string>();
}

/** The reference interpreter. Returns false if the block throws. */
function run(parts: readonly Part[], books: Books): boolean {
  const { undoable, marks, astray } = books;
  return parts.every(({ is, name, body }) => {
    const before = undoable.length;
    const isDone = run(body, books) && !FAILURES.some((failure) => failure === is);
    if (EFFECTS.some((effect) => effect === is)) undoable.push(name);
    if (is === 'listener') undoable.push(`${name}.1`, `${name}.2`);
    if (['state', 'reply', 'refuse', 'task'].includes(is)) marks.push(`mark ${is} ${name}`);
    if (is === 'child') undoable.push(name);
    if (['mark', 'finally', 'loser', 'failing stray'].includes(is)) marks.push(`mark ${name}`);
    if (is === 'loser' || (!isDone && (is === 'scope' || is === 'child'))) undoable.length = before;
    if (is.endsWith('stray')) for (const effect of undoable.slice(before)) astray.add(effect);
    return isDone || is === 'try';
  });
}

/** A deadline may fall anywhere, so marks do not count then. */
export function promisedEnd({ body, ending }: Plot): End {
  const books = new Books();
  const { undoable, marks, astray } = books;
  const isDone = run(body, books);
  if (ending === 'deadline') return { status: 'compensated', ledger: [] };
  if (isDone && ending === 'siblings') marks.push('mark sibling');
  if (!isDone || ending === 'cancel' || ending === 'siblings')
    return { status: 'compensated', ledger: marks.sort() };
  const isHalfDone = undoable.some((effect) => astray.has(effect));
  if (ending === 'pivot') marks.push('mark paid', 'mark invoice');
  if (ending === 'continue' && !isHalfDone) marks.push('mark next run');
  return { status: isHalfDone ? 'BRANCH_NOT_FINISHED' : 'completed', ledger: [...undoable, ...marks].sort() };
}
