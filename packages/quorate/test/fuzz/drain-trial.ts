// Programs whose pieces of code begin, publish and await each other, and one drain for each program. The oracle is the program
// itself: when the drain returns, each of its pieces has run once, and none still runs.
import assert from 'node:assert/strict';
import { deferred, seededRandom, sleep, systemRuntime } from '@quorate/runtime';
import Sqlite from 'better-sqlite3';
import {
  defineSaga,
  defineTask,
  type DrainOptions,
  NonRetryableError,
  type Quorate,
  quorate,
  type QuorateOptions,
  saga,
} from 'quorate';
import { memoryBroker } from 'quorate/brokers';
import { testQuorate } from 'quorate/testing';
import { KINDS, openDatabase } from './databases.js';

const HOOKS = ['onFailed of a task', 'onCompleted', 'onCompensated'] as const;
/** This code can await no other work, and its failure takes back what it has caused. */
export const IN_TRANSACTION: readonly Code[] = [...HOOKS, 'subscriber'];
/** An `answer` is a handler whose event a saga publishes, and then waits for its signal. */
const OF_SAGAS = ['task', 'step', 'declared step', 'compensation', 'answer', ...HOOKS] as const;
const OF_EVENTS = ['handler', 'batch handler', 'subscriber', 'onFailed of an event'] as const;
export const CODE = ['job', ...OF_SAGAS, ...OF_EVENTS] as const;
type Code = (typeof CODE)[number];
export const PLACES = ['testQuorate', ...KINDS] as const;

/** A piece of user code, and the work that it causes before it returns or fails. */
export interface Piece {
  readonly code: Code;
  readonly causes?: readonly Piece[];
  /** Whether the piece that causes it waits for its end. */
  readonly isAwaited?: boolean;
  readonly fails?: boolean;
  /** Real time that it takes first. */
  readonly ms?: number;
}

type Open = (options: Omit<QuorateOptions, 'db'>) => Promise<Quorate>;
export const inTest: Open = (options) => testQuorate({ ...options, db: new Sqlite(':memory:') });

/** A drain hangs if this many checks in a row, a second apart, find that no piece has begun or ended. */
const STILL_CHECKS = 45;
const CLOSE_CHECKS = 15;
const FAILURE = 'as the program says';
const isAmong = (codes: readonly Code[], code: Code) => codes.includes(code);

async function hangs(
  work: Promise<unknown>,
  progress: () => number,
  checks = STILL_CHECKS,
): Promise<boolean> {
  for (let still = 0; still < checks;) {
    const [before, checked] = [progress(), deferred<boolean>()];
    // A drain that hangs may leave nothing else that keeps the process alive.
    const timer = systemRuntime.setTimer(1_000, () => checked.resolve(false), { keepAlive: true });
    if (await Promise.race([work.then(() => true), checked.promise]).finally(() => timer.cancel()))
      return false;
    still = progress() === before ? still + 1 : 0;
  }
  return true;
}

/** Runs a program with one drain, and throws unless the drain did all of it. Returns the pieces in the order of their ends. */
export async function drainProgram(open: Open, roots: readonly Piece[], limits?: DrainOptions) {
  const flat = (pieces: readonly Piece[]): Piece[] =>
    pieces.flatMap((one) => [one, ...flat(one.causes ?? [])]);
  const pieces = flat(roots);
  const nameOf = (piece: Piece) => `${piece.code.replaceAll(' ', '-')}-${pieces.indexOf(piece)}`;
  const [begun, ended, faults] = [[] as string[], [] as string[], [] as unknown[]];
  const parts = { jobs: {}, events: {}, subscribes: {} };
  const definitions = new Map();
  const fail = () => Promise.reject(new NonRetryableError(FAILURE));
  const publish = (topic: string, tx?): Promise<unknown> =>
    tx === undefined
      ? q.db.transaction((own) => publish(topic, own))
      : q.outbox.publish(tx, { topic, payload: 1 });

  async function cause(piece: Piece, tx?): Promise<unknown> {
    const id = nameOf(piece);
    if (piece.code === 'job') return q.jobs.runNow(id);
    if (isAmong(OF_EVENTS, piece.code)) return publish(id, tx);
    const definition = definitions.get(piece);
    const options = { id, input: null, ...(tx && { tx }) };
    await (definition.isTask ? q.task(definition).begin(options) : q.coordinator.begin(definition, options));
    if (piece.isAwaited !== true) return;
    await (definition.isTask ? q.task(definition).result(id).catch(String) : q.coordinator.wait(id));
    assert.ok(begun.includes(id), `the wait for ${id} has ended before it ran`);
  }

  for (const piece of pieces) {
    const name = nameOf(piece);
    const run = async (tx?: unknown): Promise<void> => {
      begun.push(name);
      if (piece.ms) await sleep(systemRuntime, piece.ms);
      for (const next of piece.causes ?? [])
        await cause(next, tx).catch((error: unknown) => faults.push(error));
      if (piece.code === 'answer') await q.coordinator.signal(name, 'answered');
      ended.push(name);
      if (piece.fails) await fail();
    };
    const plain = () => run();
    const refused = (s) => s.step('refused', { run: fail, retry: { attempts: 1 } });
    const define = (definition: unknown) => definitions.set(piece, definition);
    const makers: Record<Code, () => unknown> = {
      job: () => (parts.jobs[name] = { cron: '0 0 29 2 *', maxAttempts: 1, run: plain }),
      handler: () => (parts.events[name] = plain),
      'batch handler': () => (parts.events[name] = { handleBatch: plain, maxAttempts: 1 }),
      subscriber: () => (parts.subscribes[name] = (tx: unknown) => run(tx)),
      'onFailed of an event': () => (parts.events[name] = { handle: fail, onFailed: plain }),
      task: () => define(defineTask(name, plain)),
      step: () => define(defineSaga(name, (s) => s.step('one', { run: plain, retry: { attempts: 1 } }))),
      'declared step': () =>
        define(saga(name).step('one', { run: plain, compensate: 'none', retry: { attempts: 1 } })),
      compensation: () =>
        define(
          defineSaga(name, async (s) => {
            await s.step('one', { run: () => 1, compensate: plain });
            await refused(s);
          }),
        ),
      answer() {
        parts.events[name] = plain;
        define(defineSaga(name, async (s) => {
          await s.step('ask', { run: () => publish(name).then(() => 'asked') });
          await s.waitFor('answered');
        }));
      },
      'onFailed of a task': () => define(defineTask(name, fail, { onFailed: (tx) => run(tx) })),
      onCompleted: () => define(defineSaga(name, () => Promise.resolve(), { onCompleted: (tx) => run(tx) })),
      onCompensated: () => define(defineSaga(name, refused, { onCompensated: (tx) => run(tx) })),
    };
    makers[piece.code]();
  }

  const topics = Object.keys(parts.subscribes);
  await using broker = topics.length === 0 ? undefined : memoryBroker();
  const q: Quorate = await open({
    jobs: parts.jobs,
    events: parts.events,
    sagas: [...definitions.values()].filter((one) => !one.isTask),
    tasks: [...definitions.values()].filter((one) => one.isTask),
    ...(broker && { broker, service: 'shop', publishes: topics, subscribes: parts.subscribes }),
    retention: false,
    onError: () => undefined,
  });
  // The close of an instance whose drain hangs may hang too, and must not hold back the verdict.
  await using _closing = {
    [Symbol.asyncDispose]: async () => {
      await hangs(q.close(), () => 0, CLOSE_CHECKS);
    },
  };
  for (const root of roots) await cause(root);
  const drained = limits === undefined ? q.drain() : q.drain(limits);
  if (await hangs(drained, () => begun.length + ended.length))
    assert.fail(`the drain hangs in ${begun.filter((one) => !ended.includes(one)).join()}`);
  const undone = pieces.filter(({ code, fails }) => fails && isAmong(IN_TRANSACTION, code));
  const never = flat(undone.flatMap(({ causes = [] }) => causes));
  const all = pieces
    .filter((one) => !never.includes(one))
    .map(nameOf)
    .sort();
  assert.deepEqual(
    { begun: begun.toSorted(), ended: ended.toSorted(), faults },
    { begun: all, ended: all, faults: [] },
  );
  if (limits !== undefined) assert.equal((await drained)?.workLeft, false);
  return ended;
}

/** A hook or a compensation that fails is repeated as real time passes, so random programs let those succeed. */
const mayFail = (code: Code) => !isAmong([...HOOKS, 'compensation'], code);

function randomProgram(random: () => number): Piece[] {
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)] as T;
  const some = (most: number, make: () => Piece) =>
    Array.from({ length: Math.floor(random() * (most + 1)) }, make);
  function piece(code: Code, depth: number, parent?: Code): Piece {
    const mayBeAwaited = parent !== undefined && !isAmong(IN_TRANSACTION, parent) && isAmong(OF_SAGAS, code);
    return {
      code,
      isAwaited: mayBeAwaited && random() < 0.6,
      fails: mayFail(code) && random() < 0.3,
      ms: pick([0, 0, 1, 30]),
      causes: some(depth < 3 ? 2 : 0, () => piece(pick(CODE.slice(1)), depth + 1, code)),
    };
  }
  return [piece('job', 0), ...some(2, () => piece(pick(CODE), 1))];
}

/** Throws if the drain of a random program hangs or leaves work. Returns the number of its pieces. */
export async function drainTrial(place: (typeof PLACES)[number], seed: number): Promise<number> {
  const random = seededRandom(seed);
  const program = randomProgram(random);
  const limits = random() < 0.5 ? undefined : { timeoutMs: 600_000 };
  if (place === 'testQuorate') return (await drainProgram(inTest, program, limits)).length;
  await using database = await openDatabase(place);
  const open: Open = (options) => quorate({ ...options, ...database.options, start: false });
  return (await drainProgram(open, program, limits)).length;
}
