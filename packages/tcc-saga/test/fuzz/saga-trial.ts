// Runs one random program through kills, downtime, prunes and a cancellation in virtual time, and judges it by a ledger.
import { seededRandom } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import {
  BranchRefused,
  createCoordinator,
  defineSaga,
  type FunctionSaga,
  memoryStore,
  type SagaContext,
} from '@quorate/tcc-saga';
import { drawProgram, has, interpret, type Program, smaller, type Statement } from './programs.js';

/** The sagas that run programs. Their effects are the entries of `ledger`. */
function sagasOf(ledger: Set<string>): [FunctionSaga<Program>, FunctionSaga<{ room: string; ms: number }>] {
  const effect = (s: SagaContext, entry: string) =>
    s.step(entry, {
      run: () => void ledger.add(entry),
      compensate: () => ledger.delete(entry),
      retry: { attempts: 99 },
    });
  const book = defineSaga('book', async (s, { room, ms }: { room: string; ms: number }) => {
    await s.sleep('look', ms);
    await effect(s, room);
  });
  const namesIn = (program: Program): string[] =>
    program.flatMap((one) => ('body' in one ? namesIn(one.body) : [one.name]));
  const undo = (program: Program) => () => {
    const names = namesIn(program);
    for (const entry of ledger) if (names.includes(entry.split(' ')[1] ?? '')) ledger.delete(entry);
  };

  async function one(s: SagaContext, statement: Statement): Promise<void> {
    const { name } = statement;
    if (statement.is === 'transfer') {
      await effect(s, `debit ${name}`);
      await s.sleep(`settle ${name}`, statement.ms);
      await effect(s, `credit ${name}`);
    } else if (statement.is === 'book') {
      const at = (room: string, ms: number) =>
        s.child(room, book, { input: { room, ms }, compensate: () => ledger.delete(room) });
      await s.race({ near: at(`near ${name}`, 0), far: at(`far ${name}`, statement.ms) });
    } else if (statement.is === 'refuse') {
      await s.step(name, { run: () => Promise.reject(new BranchRefused('no')), retry: { attempts: 99 } });
    } else if (statement.is === 'map') {
      await s.map(statement.body, (item) => all(s, [item]));
    } else if (statement.is === 'child') {
      await s.child(name, main, { input: statement.body, compensate: undo(statement.body) });
    } else {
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
  const main: FunctionSaga<Program> = defineSaga('main', all);
  return [main, book];
}

/** Returns what is wrong, if anything. */
export async function trial(seed: number, program: Program): Promise<string | undefined> {
  const [runtime, random, ledger] = [
    createVirtualRuntime({ seed }),
    seededRandom(seed + 1),
    new Set<string>(),
  ];
  const definitions = sagasOf(ledger);
  const store = memoryStore({ runtime });
  const options = { definitions, runtime, leaseMs: 300, pollMs: 100, onError: () => undefined };
  const client = createCoordinator({ ...options, db: store });
  /** Starts a worker, and returns the function that cuts it off for good. */
  const start = (): (() => void) => {
    let isAlive = true;
    const db = store.behind(async (_, access) => {
      await new Promise<void>((resolve) => runtime.setTimer(random() * 10, resolve));
      return isAlive ? access() : new Promise<never>(() => undefined);
    });
    const worker = createCoordinator({ ...options, db });
    void worker.start();
    return () => {
      isAlive = false;
      void worker.close({ drainMs: 0 });
    };
  };
  await client.begin(definitions[0], { id: 'it', input: program });
  let [kill, isCancelled, wasStuck] = [start(), false, false];
  let found = await client.status('it');
  for (let round = 0; found?.endedAt === undefined; round++) {
    if (round > 600) return `it does not end: ${String(found?.status)}, ${String(found?.error)}`;
    const fault = round < 12 ? random() : 1;
    if (fault < 0.15) {
      kill();
      await runtime.advance(20 + random() * 500);
      kill = start();
    } else if (fault < 0.17 && !isCancelled) {
      isCancelled = await client.cancel('it').then(
        () => true,
        () => false,
      );
    }
    await runtime.advance(random() * 150);
    found = await client.status('it');
    if (found?.endedAt === undefined && random() < 0.3) await client.prune({ olderThanMs: 0 });
    for (const { id, error = '' } of await client.list({ statuses: ['stuck'] })) {
      if (!error.startsWith('BRANCH_NOT_FINISHED')) return `${id} is stuck: ${error}`;
      wasStuck = true;
      await client.cancel(id);
    }
  }
  if ((await client.list({ unfinished: true })).length > 0) return 'a child outlives its parent';
  if (isCancelled && found.status === 'completed') return 'it completed although it was cancelled';
  return judge(program, found.status, ledger, { isCancelled, wasStuck });
}

function judge(
  program: Program,
  status: string,
  ledger: ReadonlySet<string>,
  { isCancelled, wasStuck }: { isCancelled: boolean; wasStuck: boolean },
): string | undefined {
  // A helper is left behind if it is forgotten, or if an error comes before its await.
  const mayStray = has(program, 'forget') || (has(program, 'late') && has(program, 'refuse'));
  if (wasStuck && !mayStray) return 'it was stuck although it awaits all its helpers';
  if (!mayStray && !isCancelled) {
    const { throws, done } = interpret(program);
    if (throws !== (status === 'compensated')) return `it is ${status}`;
    const lost = done.find(
      (name) => !['credit', 'near', 'far'].some((what) => ledger.has(`${what} ${name}`)),
    );
    if (!throws && lost !== undefined) return `${lost} had no effect`;
  }
  for (const entry of ledger) {
    const [what, name = ''] = entry.split(' ');
    if (status === 'compensated') return `it is compensated, and ${entry} stands`;
    if (what === 'debit' && !ledger.has(`credit ${name}`)) return `${name} is debited and never credited`;
    if (what === 'near' && ledger.has(`far ${name}`)) return `${name} keeps both rooms`;
  }
  return undefined;
}

/** Runs the program of a seed. Returns the smallest variant that fails, and why. */
export async function failureOf(seed: number): Promise<string | undefined> {
  let program = drawProgram(seededRandom(seed));
  let wrong = await trial(seed, program);
  for (let left = wrong === undefined ? [] : smaller(program); left.length > 0;) {
    const variant = left.shift() ?? [];
    const still = await trial(seed, variant);
    if (still !== undefined) [program, wrong, left] = [variant, still, smaller(variant)];
  }
  return wrong && `seed ${String(seed)}: ${wrong}\n${JSON.stringify(program)}`;
}
