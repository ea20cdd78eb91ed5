// The sagas that run programs, and the books in which they leave their effects.
import { sleep } from '@quorate/runtime';
import { BranchRefused, defineSaga, type FunctionSaga, type SagaContext } from '@quorate/tcc-saga';
import { type Leaf, type Program, roundsOf, runsOf, type Statement, statementsOf } from './programs.js';
import type { World } from './worlds.js';

/** The input of a run. `run` counts the runs of the outermost saga; a child has none. */
export interface Job {
  readonly program: Program;
  readonly run?: number;
  /** The newest version that was deployed when the run before it did its last step. */
  readonly deployed?: number;
}

/** All that the sagas of one program write outside of the coordinator's database. */
export class Books {
  /** The effects that stand. */
  readonly ledger = new Set<string>();
  /** The statements that a parent has undone for its child. */
  readonly undone = new Set<string>();
  /** For each wait: whether it got its signal. */
  readonly answers = new Map<string, boolean>();
  /** Faults that a step has seen. */
  readonly faults: string[] = [];
  /** The end of the outermost saga. */
  end: { readonly status: string; readonly lastRun: number } | undefined;
}

export const ASK_MS = 300;
const retry = { attempts: 99, compensationAttempts: 99 };

/** The definitions that a process holds after a deployment: all versions of the main saga, the newest first, and the one for rooms. */
export function definitionsOf(
  world: World,
  books: Books,
  newest: number,
): [FunctionSaga<Job>, ...FunctionSaga[]] {
  const { runtime, slowness, post } = world;
  const { ledger } = books;
  /** The answer comes a little after the effect. */
  const slowly = (change: () => unknown) => () => {
    change();
    return sleep(runtime, runtime.random() * 20);
  };
  const effect = (s: SagaContext, entry: string, isLocal = false) =>
    isLocal
      ? s.transaction(entry, {
          run: async (tx) => {
            await post(tx, entry, 1);
          },
          compensate: (tx) => post(tx, entry, -1),
          retry,
        })
      : s.step(entry, {
          run: slowly(() => ledger.add(entry)),
          compensate: slowly(() => ledger.delete(entry)),
          retry,
        });
  const check = (s: SagaContext, name: string, look: () => unknown) =>
    s.step(name, { run: () => void look(), retry });
  const book = defineSaga('book', async (s, { room, ms }: { room: string; ms: number }) => {
    await s.sleep('look', ms * slowness);
    await effect(s, room);
  });

  async function ask(s: SagaContext, { name, race }: Extract<Leaf, { is: 'ask' }>): Promise<void> {
    const timeoutMs = ASK_MS * slowness;
    const hasCome = race
      ? (await s.race({ signal: s.waitFor(name), limit: s.sleep(`limit ${name}`, timeoutMs) })).winner ===
        'signal'
      : (await s.waitFor(name, { timeoutMs })) !== s.timedOut;
    // Each signal is sent twice with one key.
    const isTwice = hasCome && (await s.waitFor(name, { timeoutMs: 0 })) !== s.timedOut;
    await check(s, `note ${name}`, () => {
      if (isTwice) books.faults.push(`the signal ${name} counted twice`);
      if (books.answers.get(name) === !hasCome) books.faults.push(`${name} went both ways`);
      books.answers.set(name, hasCome);
    });
    await effect(s, `answer ${name}`);
  }

  function versionOf(version: number): FunctionSaga<Job> {
    async function one(s: SagaContext, statement: Statement): Promise<void> {
      const { name } = statement;
      if (statement.is === 'transfer') {
        await effect(s, `debit ${name}`, statement.local);
        await s.sleep(`settle ${name}`, statement.ms * slowness);
        await effect(s, `credit ${name}`, statement.local);
      } else if (statement.is === 'book') {
        const at = (room: string, ms: number) =>
          s.child(room, book, { input: { room, ms }, compensate: () => ledger.delete(room), retry });
        await s.race({ near: at(`near ${name}`, 0), far: at(`far ${name}`, statement.ms) });
      } else if (statement.is === 'ask') {
        await ask(s, statement);
      } else if (statement.is === 'refuse') {
        await s.step(name, { run: () => Promise.reject(new BranchRefused('no')), retry });
      } else if (statement.is === 'map') {
        await s.map(statement.body, (item) => all(s, [item]), { limit: statement.limit });
      } else if (statement.is === 'all') {
        await Promise.all(statement.body.map((item) => all(s, [item])));
      } else if (statement.is === 'race') {
        await s.race({ helper: all(s, statement.body), limit: s.sleep(name, statement.ms * slowness) });
      } else if (statement.is === 'child') {
        const compensate = () => {
          for (const inner of statementsOf(statement.body)) books.undone.add(inner.name);
        };
        await s.child(name, main, { input: { program: statement.body }, compensate, retry });
      } else if (statement.is === 'loop') {
        // This name is used again in each round.
        for (const round of roundsOf(statement)) await check(s, name, () => 0).then(() => all(s, round));
      } else if (statement.is === 'try') {
        await all(s, statement.body).catch(() => undefined);
      }
    }
    async function all(s: SagaContext, program: Program): Promise<void> {
      const late: Promise<void>[] = [];
      for (const statement of program) {
        if (statement.is === 'late') late.push(all(s, statement.body));
        else if (statement.is === 'forget') void all(s, statement.body);
        else await one(s, statement);
      }
      for (const helper of late) await helper;
    }
    const ended = (_: unknown, { status, input }: { readonly status: string; readonly input: Job }): void => {
      if (input.run !== undefined) books.end = { status, lastRun: input.run };
    };
    const main: FunctionSaga<Job> = defineSaga(
      'main',
      async (s: SagaContext<Job>, { program, run, deployed = 0 }) => {
        const [first = []] = runsOf(program);
        // Each version has a first step of its own, so a run that met other code would be stuck.
        await check(s, `version ${String(version)}`, () => {
          if (version < deployed) books.faults.push(`a new run missed version ${String(deployed)}`);
        });
        await all(s, first);
        if (first.length === program.length) return undefined;
        const next = {
          program: program.slice(first.length + 1),
          deployed: await s.step('deployed', { run: () => newest, retry }),
        };
        return s.continueAs(run === undefined ? next : { ...next, run: run + 1 });
      },
      { version, onCompleted: ended, onCompensated: ended },
    );
    return main;
  }
  return [versionOf(newest), ...Array.from({ length: newest - 1 }, (_, at) => versionOf(at + 1)), book];
}
