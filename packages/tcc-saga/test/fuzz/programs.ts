// Random function sagas as data, the outcome that the manual promises for each, and smaller variants of one.

/** A statement. A transfer debits, sleeps and credits; `book` is a race of two children for one room. */
export type Statement =
  | { readonly is: 'transfer'; readonly name: string; readonly ms: number }
  | { readonly is: 'book'; readonly name: string; readonly ms: number }
  | { readonly is: 'refuse'; readonly name: string }
  | {
      readonly is: 'try' | 'map' | 'child' | 'late' | 'forget';
      readonly name: string;
      readonly body: Program;
    };
export type Program = readonly Statement[];

export function drawProgram(random: () => number): Program {
  let count = 0;
  const below = (limit: number): number => Math.floor(random() * limit);
  const draw = (depth: number): Program =>
    Array.from({ length: 1 + below(3) }, (): Statement => {
      const [name, choice] = [`n${String(count++)}`, below(depth < 2 ? 14 : 7)];
      if (choice < 6) return { is: choice < 5 ? 'transfer' : 'book', name, ms: below(4) * 40 };
      if (choice === 6) return { is: 'refuse', name };
      const is = (['try', 'try', 'map', 'map', 'child', 'late', 'forget'] as const)[choice - 7] ?? 'try';
      return { is, name, body: draw(depth + 1) };
    });
  return draw(0);
}

/** Whether a program has a statement of this kind. */
export function has(program: Program, kind: Statement['is']): boolean {
  return program.some((one) => one.is === kind || ('body' in one && has(one.body, kind)));
}

/** The reference interpreter, for programs that await all their helpers: whether an error leaves the program, and what it must do. */
export function interpret(program: Program): { readonly throws: boolean; readonly done: string[] } {
  const done: string[] = [];
  let lateThrows = false;
  for (const one of program) {
    if (one.is === 'refuse') return { throws: true, done: [] };
    if (!('body' in one)) {
      done.push(one.name);
      continue;
    }
    const parts = (one.is === 'map' ? one.body.map((item) => [item]) : [one.body]).map(interpret);
    const throws = parts.some((part) => part.throws);
    if (throws && one.is === 'late') lateThrows = true;
    else if (throws && one.is !== 'try') return { throws, done: [] };
    if (!throws) done.push(...parts.flatMap((part) => part.done));
  }
  return { throws: lateThrows, done };
}

/** The programs that have one statement or one level less. */
export function smaller(program: Program): Program[] {
  return program.flatMap((one, at) => {
    const inner = 'body' in one ? [one.body, ...smaller(one.body).map((body) => [{ ...one, body }])] : [];
    return [[], ...inner].map((instead) => program.toSpliced(at, 1, ...instead));
  });
}
