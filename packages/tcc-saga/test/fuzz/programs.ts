// Random function sagas as data, and smaller variants of one.

/** A statement without a body. */
export type Leaf =
  /** Debits, sleeps and credits. A `local` one does so in transactions of the coordinator's database. */
  | { readonly is: 'transfer'; readonly name: string; readonly ms: number; readonly local: boolean }
  /** A race of two children for one room. */
  | { readonly is: 'book'; readonly name: string; readonly ms: number }
  /** Waits for a signal until a time limit, which is an option or else a sleep in a race. */
  | { readonly is: 'ask'; readonly name: string; readonly sent: Sending; readonly race: boolean }
  | { readonly is: 'refuse'; readonly name: string }
  /** At the top of a saga, the rest is the next run. Elsewhere it does nothing. */
  | { readonly is: 'continue'; readonly name: string };

/** The time at which a signal is sent: before its saga starts, before its limit, after its limit, or never. */
export type Sending = 'early' | 'in time' | 'late' | 'never';

/** A `late` helper is awaited at the end of its block, and one to `forget` never. `all` is `Promise.all` of its statements. */
export type Statement =
  | Leaf
  | {
      readonly is: 'try' | 'all' | 'child' | 'late' | 'forget';
      readonly name: string;
      readonly body: Program;
    }
  | { readonly is: 'map'; readonly name: string; readonly limit: number; readonly body: Program }
  /** A race of a helper against a sleep. */
  | { readonly is: 'race'; readonly name: string; readonly ms: number; readonly body: Program }
  | { readonly is: 'loop'; readonly name: string; readonly times: number; readonly body: Program };
export type Program = readonly Statement[];

const LEAVES = ['transfer', 'transfer', 'transfer', 'transfer', 'ask', 'ask', 'book', 'refuse'] as const;
const BLOCKS = ['try', 'try', 'map', 'map', 'child', 'loop'] as const;
const HELPERS = ['late', 'forget', 'all', 'race'] as const;

/** Half of the programs have `helpers`, if those are allowed: async functions that are awaited late or never. */
export function drawProgram(random: () => number, helpers: boolean): Program {
  let count = 0;
  const below = (limit: number): number => Math.floor(random() * limit);
  const pick = <T>(...all: readonly T[]): T => all[below(all.length)] as T;
  const blocks = random() < 0.5 && helpers ? [...BLOCKS, ...HELPERS] : BLOCKS;
  const statement = (depth: number): Statement => {
    const [name, ms] = [`n${String(count++)}`, below(4) * 40];
    const is = depth < 2 && random() < 0.45 ? pick(...blocks) : pick(...LEAVES);
    if (is === 'transfer') return { is, name, ms, local: random() < 0.25 };
    if (is === 'book') return { is, name, ms };
    if (is === 'refuse') return { is, name };
    if (is === 'ask')
      return { is, name, sent: pick('early', 'in time', 'in time', 'late', 'never'), race: random() < 0.5 };
    if (is === 'map') return { is, name, limit: pick(2, 3, 3), body: block(depth + 1, false) };
    if (is === 'race') return { is, name, ms: ms * 3, body: block(depth + 1, false) };
    // A helper that fails before anybody awaits it is too rare by chance alone.
    if ((is === 'late' || is === 'forget') && random() < 0.4)
      return { is, name, body: [...block(depth + 1, false), { is: 'refuse', name: `${name}r` }] };
    if (is !== 'loop') return { is, name, body: block(depth + 1, is === 'child') };
    // A long history now and then, which has pages and is parked.
    if (depth === 0 && random() < 0.1) return { is, name, times: 10, body: [statement(2)] };
    return { is, name, times: 2, body: block(depth + 1, false) };
  };
  const block = (depth: number, isSaga: boolean): Program =>
    Array.from({ length: 1 + below(3) }, (_, at): Statement[] => [
      ...(isSaga && at > 0 && random() < 0.3
        ? [{ is: 'continue' as const, name: `n${String(count++)}` }]
        : []),
      statement(depth),
    ]).flat();
  return block(0, true);
}

/** The runs of a saga. */
export function runsOf(program: Program): Program[] {
  const at = program.findIndex(({ is }) => is === 'continue');
  return at < 0 ? [program] : [program.slice(0, at), ...runsOf(program.slice(at + 1))];
}

/** The body of a loop for each round, with names of its own. */
export function roundsOf({ times, body }: { readonly times: number; readonly body: Program }): Program[] {
  const renamed = (program: Program, round: number): Program =>
    program.map((one) => ({
      ...one,
      name: `${one.name}.${String(round)}`,
      ...('body' in one && { body: renamed(one.body, round) }),
    }));
  return Array.from({ length: times }, (_, round) => renamed(body, round));
}

/** All statements, with loops unrolled. `enters` chooses the blocks to look into. */
export function statementsOf(
  program: Program,
  enters: (block: Statement) => boolean = () => true,
): Statement[] {
  return program.flatMap((one) => {
    if (!('body' in one) || !enters(one)) return [one];
    return [one, ...statementsOf(one.is === 'loop' ? roundsOf(one).flat() : one.body, enters)];
  });
}

/** The programs that have one statement or one level less. */
export function smaller(program: Program): Program[] {
  return program.flatMap((one, at) => {
    const inner = 'body' in one ? [one.body, ...smaller(one.body).map((body) => [{ ...one, body }])] : [];
    return [[], ...inner].map((instead) => program.toSpliced(at, 1, ...instead));
  });
}
