/**
 * One execution of a saga's function. It has no effects: it notes the steps that the function asks for, and hands it outcomes.
 *
 * The function moves in turns. A turn hands over one outcome, and lasts until no promise callback is left to run. Outcomes are handed
 * over in their stored order, so every execution goes the same way, also through `Promise.race` and branches side by side.
 */
import { createHash } from 'node:crypto';
import { nextTick } from 'node:process';
import {
  asError,
  type Deferred,
  deferred,
  describeError,
  integerOption,
  InvalidOptionError,
  optionNames,
} from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import type { StepRecord } from '../core/saga.js';
import { BranchRefused, StepFailedError, TccSagaError } from '../errors.js';
import { outputOf, type StoredOutput, storedOutput } from '../values.js';
import { type Continuation, CONTINUES, type FunctionSaga, type SagaContext, TIMED_OUT } from './contract.js';
import {
  childRequest,
  copyOf,
  nameOption,
  type Request,
  signalRequest,
  sleepRequest,
  stepRequest,
} from './requests.js';

/** The most steps, waits and children of one run. */
const MAX_FUNCTION_STEPS = 10_000;

/** The facts of a run that its function can see. */
export interface ReplayStart {
  readonly id: string;
  readonly input: unknown;
  readonly seed: string;
  readonly startedMs: number;
}

/** The way in which the function ended. */
type FunctionEnd =
  { readonly result: StoredOutput } | { readonly next: unknown } | { readonly error: unknown };

/** A step that the function has asked for. It is the promise that the function gets, so that it knows who waits for it. */
export class Asked implements Promise<unknown> {
  readonly [Symbol.toStringTag] = 'Promise';
  readonly name: string;
  readonly request: Request;
  readonly answer: Deferred<unknown> = deferred();
  /** The number of awaits and undecided races that wait for it. */
  watchers = 0;
  /** Whether anybody ever waited for it. */
  awaited = false;
  readonly #changed: (step: Asked) => void;

  constructor(name: string, request: Request, changed: (step: Asked) => void) {
    this.name = name;
    this.request = request;
    this.#changed = changed;
    this.answer.promise.catch(() => undefined);
  }

  /** Whether it has lost a race, and nobody else waits for it. */
  get isAbandoned(): boolean {
    return this.awaited && this.watchers === 0;
  }

  watch(change: 1 | -1): void {
    const was = this.isAbandoned;
    this.watchers += change;
    this.awaited = true;
    if (was !== this.isAbandoned) this.#changed(this);
  }

  then<Value = unknown, Other = never>(
    onValue?: ((value: unknown) => Value | PromiseLike<Value>) | null,
    onError?: ((error: unknown) => Other | PromiseLike<Other>) | null,
  ): Promise<Value | Other> {
    this.watch(1);
    return this.answer.promise.then(onValue, onError);
  }

  catch(onError?: ((error: unknown) => unknown) | null): Promise<never> {
    return this.then(undefined, onError) as Promise<never>;
  }

  finally(onEnd?: (() => void) | null): Promise<unknown> {
    return this.then().finally(onEnd);
  }
}

/** See the top of this file. */
export class Replay {
  /** All steps that the function has asked for, by their numbered names. */
  readonly asked: Map<string, Asked> = new Map<string, Asked>();
  /** Steps that were asked for, abandoned or awaited again. The caller empties it. */
  readonly news: Asked[] = [];
  end: FunctionEnd | undefined;
  /** The first mistake of the code. The function gets nothing more after it. */
  mistake: Error | undefined;
  /** The number of outcomes that the function has got. */
  delivered = 0;
  /** Whether the function has read the time. */
  usedClock = false;

  readonly #start: ReplayStart;
  readonly #onOutside: (error: Error) => void;
  /** How often each name was used, and in which turn last. */
  readonly #uses = new Map<string, { readonly count: number; readonly turn: number }>();
  #inTurn = false;
  #nowMs: number;
  #draws = 0;

  /** `onOutside` learns of a call on the context that came between two turns. */
  constructor(start: ReplayStart, onOutside: (error: Error) => void = () => undefined) {
    this.#start = start;
    this.#nowMs = start.startedMs;
    this.#onOutside = onOutside;
  }

  /** The first turn. */
  begin({ body }: FunctionSaga): Promise<void> {
    return this.#turn(() => {
      new Promise((resolve) => {
        resolve(body(this.#context(), this.#start.input));
      }).then(
        (value) => {
          this.#returned(value);
        },
        (error: unknown) => {
          this.end = { error };
        },
      );
    });
  }

  /** A turn with the outcome of a step. */
  deliver(name: string, step: StepRecord): Promise<void> {
    this.delivered++;
    this.#nowMs = Math.max(this.#nowMs, step.endedMs ?? 0);
    const answer = this.asked.get(name)?.answer;
    const { failure, error = '' } = step;
    return this.#turn(() => {
      if (failure === 'refused') answer?.reject(new BranchRefused(error.replace(/^BRANCH_REFUSED: /, '')));
      else if (failure === 'failed') answer?.reject(new StepFailedError(name, error));
      else answer?.resolve(step.timedOut === true ? TIMED_OUT : outputOf(step));
    });
  }

  /** Runs the function through a stored history. Returns how it departs from it, if it does. */
  async catchUp(
    definition: FunctionSaga,
    steps: ReadonlyMap<string, StepRecord>,
  ): Promise<string | undefined> {
    const settled = [...steps].filter(([, { seq }]) => seq !== undefined);
    settled.sort(([, a], [, b]) => (a.seq ?? 0) - (b.seq ?? 0));
    await this.begin(definition);
    for (const [name, step] of settled) {
      const difference = this.#difference(name, step, steps);
      if (difference !== undefined) return difference;
      await this.deliver(name, step);
    }
    for (const [name, step] of steps) {
      const difference = step.seq === undefined ? this.#difference(name, step, steps) : undefined;
      if (difference !== undefined) return difference;
    }
    return undefined;
  }

  #difference(name: string, step: StepRecord, steps: ReadonlyMap<string, StepRecord>): string | undefined {
    const now = this.asked.get(name)?.request.traits;
    if (now === undefined)
      return `its history has the step ${describeValue(name)}, but the function ${this.#instead(steps)}`;
    // A compensation may be added.
    const kind = step.kind === 'plain' && now.kind === 'compensable' ? now.kind : step.kind;
    if (kind === now.kind && step.pivot === now.pivot && step.via === now.via) return undefined;
    return `${describeValue(name)} was ${describeTraits(step)}, and is now ${describeTraits(now)}`;
  }

  #instead(steps: ReadonlyMap<string, StepRecord>): string {
    if (this.mistake !== undefined) return `fails with ${describeError(this.mistake)}`;
    const other = [...this.asked.keys()].find((name) => (steps.get(name)?.seq ?? Infinity) >= this.delivered);
    if (this.end === undefined)
      return other === undefined ? 'waits for something else' : `asks for ${describeValue(other)}`;
    return 'error' in this.end ? `throws ${describeError(this.end.error)}` : 'returns without it';
  }

  async #turn(begin: () => void): Promise<void> {
    this.#inTurn = true;
    begin();
    await callbacksDone();
    this.#inTurn = false;
  }

  #returned(value: unknown): void {
    // A signal that never mattered has no effect to lose.
    const loose = [...this.asked.values()].find(
      (one) => !one.awaited && one.request.traits.kind !== 'signal',
    );
    try {
      if (loose !== undefined)
        throw new TccSagaError(
          'STEP_NOT_AWAITED',
          `the function returned without waiting for ${describeValue(loose.name)}; await it`,
        );
      this.end =
        typeof value === 'object' && value !== null && CONTINUES in value
          ? { next: copyOf('the input of the next run', value[CONTINUES]) }
          : { result: storedOutput('the result of the function', value) };
    } catch (error) {
      this.mistake ??= asError(error);
    }
  }

  #context(): SagaContext {
    const context: Record<keyof SagaContext, unknown> = {
      id: this.#start.id,
      timedOut: TIMED_OUT,
      step: (name: string, options: object) => this.#ask(name, () => stepRequest(name, options)),
      transaction: (name: string, options: object) =>
        this.#ask(name, () => stepRequest(name, options, 'transaction')),
      child: (...call: Parameters<typeof childRequest>) => this.#ask(call[0], () => childRequest(...call)),
      sleep: (name: string, delayMs: number) => this.#ask(name, () => sleepRequest(name, delayMs)),
      waitFor: (name: string, options = {}) => this.#ask(name, () => signalRequest(name, options)),
      race: (entrants: Parameters<typeof race>[0]) => this.#checked(() => race(entrants)),
      map: (...call: Parameters<typeof map>) => this.#checked(() => map(...call)),
      now: () => {
        this.#refuseOutside('s.now()');
        this.usedClock = true;
        return Math.floor(this.#nowMs);
      },
      random: () => this.#draw('s.random()').readUIntBE(0, 6) / 2 ** 48,
      uuid: () =>
        this.#draw('s.uuid()')
          .toString('hex')
          .replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, '$1-$2-4$3-8$4-$5'),
      continueAs: (input: unknown): Continuation => ({ [CONTINUES]: input }),
    };
    return context as SagaContext;
  }

  #ask(given: string, requestOf: () => Request): Promise<unknown> {
    try {
      this.#refuseOutside(`the step ${describeValue(given)}`);
    } catch (error) {
      const refused = Promise.reject(asError(error));
      refused.catch(() => undefined);
      return refused;
    }
    return this.#checked(() => {
      const { count = 0, turn } = this.#uses.get(nameOption(given)) ?? {};
      const request = requestOf();
      if (turn === this.delivered && request.traits.kind !== 'signal')
        throw new TccSagaError(
          'DUPLICATE_STEP',
          `two steps that begin together are named ${describeValue(given)}; put something that tells them apart into their names, such as an id`,
        );
      if (this.asked.size >= MAX_FUNCTION_STEPS)
        throw new TccSagaError(
          'TOO_MANY_STEPS',
          `${describeValue(given)} would exceed the 10000 steps of a run; return s.continueAs(input) earlier, or use child sagas`,
        );
      this.#uses.set(given, { count: count + 1, turn: this.delivered });
      const name = count === 0 ? given : `${given}#${String(count + 1)}`;
      const step = new Asked(name, request, (changed) => this.news.push(changed));
      this.asked.set(name, step);
      this.news.push(step);
      return step;
    });
  }

  /** A mistake is not thrown into the function, which might catch it, or compensate because of it. Its promise never settles. */
  #checked(call: () => Promise<unknown>): Promise<unknown> {
    try {
      if (this.mistake === undefined) return call();
    } catch (error) {
      this.mistake = asError(error);
    }
    return new Promise(() => undefined);
  }

  #draw(what: string): Buffer {
    this.#refuseOutside(what);
    return createHash('sha256')
      .update(`${this.#start.seed} ${String(this.#draws++)}`)
      .digest();
  }

  #refuseOutside(what: string): void {
    if (this.#inTurn) return;
    const error = new TccSagaError(
      'CALL_OUTSIDE_FUNCTION',
      `${what} was asked for inside another step, or after an await of something that is no step; ask for it in the saga's function, and move other awaits into steps`,
    );
    this.#onOutside(error);
    throw error;
  }
}

/** Resolves when no promise callback is left: a tick that is queued by one of them runs after all of them. It takes no time. */
export async function callbacksDone(): Promise<void> {
  await Promise.resolve();
  await new Promise((resolve) => {
    nextTick(resolve);
  });
}

function race(entrants: Readonly<Record<string, PromiseLike<unknown>>>): Promise<unknown> {
  const named = Object.entries(entrants);
  if (named.length === 0)
    throw new InvalidOptionError('entrants', entrants, 'an object with at least one promise');
  const own = Object.values(entrants).filter((one) => one instanceof Asked);
  for (const step of own) step.watch(1);
  const all = named.map(async ([winner, one]) => ({
    winner,
    value: await (one instanceof Asked ? one.answer.promise : one),
  }));
  return Promise.race(all).finally(() => {
    for (const step of own) step.watch(-1);
  });
}

function map(
  items: Iterable<unknown>,
  work: (item: unknown, index: number) => unknown,
  options: { readonly limit?: number } = {},
): Promise<unknown[]> {
  const { limit } = optionNames('options', options, { limit: true });
  const all = [...items];
  const width =
    limit === undefined ? all.length : Math.min(all.length, integerOption('limit', limit, { min: 1 }));
  const results: unknown[] = [];
  let next = 0;
  const lane = async (): Promise<void> => {
    try {
      for (let at = next++; at < all.length; at = next++) results[at] = await work(all[at], at);
    } finally {
      next = all.length;
    }
  };
  return Promise.all(Array.from({ length: width }, lane)).then(() => results);
}

function describeTraits({ kind, pivot, via }: Pick<StepRecord, 'kind' | 'pivot' | 'via'>): string {
  if (kind === 'sleep' || kind === 'signal') return kind === 'sleep' ? 'a sleep' : 'a wait for a signal';
  return `a ${via ?? 'step'} ${kind === 'compensable' ? 'with' : 'without'} a compensation${pivot === true ? ' and the pivot' : ''}`;
}
