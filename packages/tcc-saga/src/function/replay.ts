/**
 * One execution of a saga's function. It has no effects: it notes the steps that the function asks for, and hands it outcomes.
 *
 * The function moves in turns. A turn hands over one outcome, and lasts until no promise callback is left to run. Outcomes are handed
 * over in their stored order, so every execution goes the same way, also through `Promise.race` and branches side by side.
 */
import { createHash } from 'node:crypto';
import { nextTick } from 'node:process';
import { asError, describeError, integerOption, optionNames } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import type { Leftovers } from '../core/function.js';
import type { SagaRecord, StepRecord } from '../core/saga.js';
import type { StepTable } from '../core/step-table.js';
import { BranchRefused, StepFailedError, TccSagaError } from '../errors.js';
import { outputOf, type StoredOutput, storedOutput } from '../values.js';
import { Asked, type AskedObserver } from './asked.js';
import { Branches } from './branches.js';
import { type Lanes, map, race } from './combinators.js';
import { type Continuation, CONTINUES, type FunctionSaga, type SagaContext, TIMED_OUT } from './contract.js';
import { Lineage } from './lineage.js';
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
const STEP_WEIGHT = 1_000;

/** The facts of a run that its function can see. */
export interface ReplayStart {
  readonly id: string;
  readonly input: unknown;
  readonly seed: string;
  readonly reseeds?: SagaRecord['reseeds'];
  readonly startedMs: number;
}

/** The way in which the function ended. */
type FunctionEnd =
  | { readonly result: StoredOutput }
  | { readonly next: unknown; readonly version: number | undefined }
  | { readonly error: unknown };

/** See the top of this file. */
export class Replay {
  /** All steps that the function has asked for, by their numbered names. */
  readonly asked: Map<string, Asked> = new Map<string, Asked>();
  /** Steps that were asked for, abandoned or awaited again. The caller empties it. */
  readonly news: Asked[] = [];
  end: FunctionEnd | undefined;
  /** The first mistake of the code. The function gets nothing more after it. */
  mistake: Error | undefined;
  /** Learns of a call on the context that came between two turns. */
  onOutside: (error: Error) => void = () => undefined;
  /** Whether the function has read the time. */
  usedClock = false;
  /** Whether a rerun has drawn a UUID of the saga that it repeats. */
  repeatsUuid = false;

  readonly #start: ReplayStart;
  /** The outcomes that the function has got. */
  readonly #outcomes: (readonly [name: string, step: StepRecord])[] = [];
  /** How often each name was used, and in which turn last. */
  readonly #uses = new Map<string, { readonly count: number; readonly turn: number }>();
  readonly #branches = new Branches();
  readonly #lineage = new Lineage();
  readonly #observer: AskedObserver = {
    awaited: ({ name }) => {
      if (!this.#branches.hasHooks) this.#lineage.awaited(name);
    },
    changed: (step) => this.news.push(step),
  };
  readonly #weighed = { outcomes: 0, characters: 0 };
  #hasBegun = false;
  #wasCalledOutside = false;
  readonly #failedMaps = new Set<Lanes>();
  #inTurn = false;
  #nowMs: number;
  #draws = 0;

  constructor(start: ReplayStart) {
    this.#start = start;
    this.#nowMs = start.startedMs;
  }

  /** The number of outcomes that the function has got. */
  get delivered(): number {
    return this.#outcomes.length;
  }

  /** Whether the function is without fault and unfinished, and has got just what it would get from this stored saga. */
  isOnTheWay({ seed, startedMs }: ReplayStart, { settled, steps }: StepTable): boolean {
    if (this.#wasCalledOutside || (this.end ?? this.mistake) !== undefined) return false;
    // A database that has lost commits may hold another outcome of a step, which then has another time.
    const isStored = ([name, { endedMs, failure }]: readonly [string, StepRecord], at: number): boolean =>
      settled[at] === name && steps.get(name)?.endedMs === endedMs && steps.get(name)?.failure === failure;
    return seed === this.#start.seed && startedMs === this.#start.startedMs && this.#outcomes.every(isStored);
  }

  /** A measure of the memory that it holds: the characters of its outcomes, and a fixed amount for each step. */
  weight(): number {
    const weighed = this.#weighed;
    weighed.characters += JSON.stringify(this.#outcomes.slice(weighed.outcomes)).length;
    weighed.outcomes = this.delivered;
    return weighed.characters + STEP_WEIGHT * this.asked.size;
  }

  /** The first turn. */
  begin({ body }: FunctionSaga): Promise<void> {
    this.#hasBegun = true;
    return this.#turn(() => {
      this.#branches.enter(() => {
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
    });
  }

  /** A turn with the outcome of a step. */
  deliver(name: string, step: StepRecord): Promise<void> {
    this.#outcomes.push([name, step]);
    if (!this.#branches.hasHooks) this.#lineage.delivering(name);
    this.#nowMs = Math.max(this.#nowMs, step.endedMs ?? 0);
    const asked = this.asked.get(name);
    if (asked !== undefined) asked.isAnswered = true;
    const answer = asked?.answer;
    const { failure, error = '' } = step;
    return this.#turn(() => {
      if (failure === 'refused') answer?.reject(new BranchRefused(error.replace(/^BRANCH_REFUSED: /, '')));
      else if (failure === 'failed') answer?.reject(new StepFailedError(name, error));
      else answer?.resolve(step.timedOut === true ? TIMED_OUT : outputOf(step));
    });
  }

  /** Runs the function through a stored history, or through the rest of it. Returns how it departs from it, if it does. */
  catchUp(definition: FunctionSaga, steps: ReadonlyMap<string, StepRecord>): Promise<string | undefined> {
    return this.#branches.watch(() => this.#catchUp(definition, steps));
  }

  /** The work that the function has left open, once it has returned. The lists cost a walk over the whole run, when they are read. */
  leftovers(): Leftovers {
    const [branches, asked] = [this.#follower(), this.asked];
    return {
      hasOpenItems: [...this.#failedMaps].some(({ open }) => open > 0),
      get hasUncaught() {
        return branches.uncaught() !== undefined || forgotten(asked) !== undefined;
      },
      get losers() {
        return [...asked.values()]
          .filter(({ isAbandoned, request }) => isAbandoned && request.child !== undefined)
          .map(({ name }) => name);
      },
      get stranded() {
        return branches.stranded();
      },
    };
  }

  /** Takes the uncaught error of a branch for the end of the function. A step that a branch never awaited is a mistake. */
  failByBranch(): void {
    const uncaught = this.#follower().uncaught();
    if (uncaught === undefined) this.mistake ??= forgotten(this.asked);
    else this.end = uncaught;
  }

  async #catchUp(
    definition: FunctionSaga,
    steps: ReadonlyMap<string, StepRecord>,
  ): Promise<string | undefined> {
    const { delivered } = this;
    const settled = [...steps].filter(([, { seq = -1 }]) => seq >= delivered);
    settled.sort(([, a], [, b]) => (a.seq ?? 0) - (b.seq ?? 0));
    if (!this.#hasBegun) await this.begin(definition);
    // The intents of these steps may not be in this history.
    else for (const asked of this.asked.values()) if (!asked.isAnswered) this.news.push(asked);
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

  #follower(): Branches | Lineage {
    return this.#branches.hasHooks ? this.#branches : this.#lineage;
  }

  #turn(begin: () => void): Promise<void> {
    return this.#branches.watch(async () => {
      this.#inTurn = true;
      begin();
      await callbacksDone();
      this.#branches.guard();
      this.#inTurn = false;
    });
  }

  #returned(value: unknown): void {
    this.#follower().returned();
    try {
      const mistake = forgotten(this.asked);
      if (mistake !== undefined) throw mistake;
      this.end =
        typeof value === 'object' && value !== null && CONTINUES in value
          ? {
              next: copyOf('the input of the next run', value[CONTINUES]),
              version: versionOf(value),
            }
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
      race: (entrants: Parameters<typeof race>[0]) => this.#combined(() => this.#race(entrants)),
      map: (items: Iterable<unknown>, work: () => unknown, options?: object) =>
        this.#combined(() => map((lanes) => this.#failedMaps.add(lanes), items, work, options)),
      now: () => {
        this.#refuseOutside('s.now()');
        this.usedClock = true;
        return Math.floor(this.#nowMs);
      },
      random: () => this.#draw('s.random()').readUIntBE(0, 6) / 2 ** 48,
      uuid: () => {
        this.repeatsUuid ||= this.delivered < (this.#start.reseeds?.at(-1)?.[0] ?? 0);
        return this.#draw('s.uuid()')
          .toString('hex')
          .replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, '$1-$2-4$3-8$4-$5');
      },
      continueAs: (input: unknown, options = {}): Continuation => ({ [CONTINUES]: input, options }),
    };
    return context as SagaContext;
  }

  #combined(call: () => Promise<unknown>): Promise<unknown> {
    return this.#branches.hasHooks ? this.#checked(call) : this.#lineage.guarded(this.#checked(call));
  }

  #race(entrants: Parameters<typeof race>[0]): Promise<unknown> {
    return this.#branches.internally(() =>
      race(entrants, () => {
        this.#follower().loserFailed();
      }),
    );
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
      const step = this.#branches.answerOf(name, () => new Asked(name, request, this.#observer));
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
    const [, seed = this.#start.seed] =
      this.#start.reseeds?.findLast(([from]) => from <= this.delivered) ?? [];
    return createHash('sha256')
      .update(`${seed} ${String(this.#draws++)}`)
      .digest();
  }

  #refuseOutside(what: string): void {
    if (this.#inTurn) return;
    const error = new TccSagaError(
      'CALL_OUTSIDE_FUNCTION',
      `${what} was asked for inside another step, or after an await of something that is no step; ask for it in the saga's function, and move other awaits into steps`,
    );
    this.#wasCalledOutside = true;
    this.onOutside(error);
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

/** The mistake of a step that nobody has waited for. A signal that never mattered has no effect to lose. */
function forgotten(asked: ReadonlyMap<string, Asked>): Error | undefined {
  const loose = [...asked.values()].find((one) => !one.awaited && one.request.traits.kind !== 'signal');
  if (loose === undefined) return undefined;
  const message = `the function returned without waiting for ${describeValue(loose.name)}; await it`;
  return new TccSagaError('STEP_NOT_AWAITED', message);
}

function versionOf({ options = {} }: Continuation): number | undefined {
  const { version } = optionNames('options', options, { version: true });
  return version === undefined ? undefined : integerOption('version', version);
}

function describeTraits({ kind, pivot, via }: Pick<StepRecord, 'kind' | 'pivot' | 'via'>): string {
  if (kind === 'sleep' || kind === 'signal') return kind === 'sleep' ? 'a sleep' : 'a wait for a signal';
  return `a ${via ?? 'step'} ${kind === 'compensable' ? 'with' : 'without'} a compensation${pivot === true ? ' and the pivot' : ''}`;
}
