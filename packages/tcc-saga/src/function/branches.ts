/**
 * The promises of one execution of a saga's function, and what each of them has waited for. An async helper or a `.then` starts a
 * branch without telling `s`, so only the promises show that it exists. They answer two questions when the function has returned:
 *
 * - Did a branch fail without anybody catching its error? Such a rejection never reaches the process.
 * - Is a branch half done? It is if a promise still waits, and follows from a step that the function's result does not follow from.
 *
 * V8's promise hooks are on only during a turn of some function, and ignore all promises that the function did not cause. A runtime
 * without these hooks has `lineage.ts`.
 */
import v8 from 'node:v8';
import { causesApart } from './lineage.js';

/** A promise of the function. */
class Link {
  /** The promises that had to settle, and the callbacks that had to run, before this one was made, was called back or settled. */
  readonly causes: Link[] = [];
  /** For a callback: the promise on which `then` or `await` was used. */
  parent: Link | undefined;
  /** For a callback of `Promise.all` or its like: the promise that collects the results. */
  collector: Link | undefined;
  /** For the answer of a step: its name. */
  step: string | undefined;
  isSettled = false;
  isHandled = false;
  hasCallback = false;

  constructor(readonly owner: Branches) {}
}

/** A callback of the function while it runs. */
interface Frame {
  readonly link: Link;
  /** The promises without a parent that it has made. */
  readonly made: Link[];
  last: Link | undefined;
  /** Whether it has made or settled a promise. */
  leadsOn: boolean;
}

const links = new WeakMap<object, Link>();
let frame: Frame | undefined;
let turns = 0;
let stopHooks: (() => void) | undefined;

/** See the top of this file. */
export class Branches {
  /** The promises that still wait, except those of `s` itself. */
  readonly #waiting = new Set<Link>();
  readonly #unguarded = new Map<Link, Promise<unknown>>();
  readonly #rejected = new Map<Link, unknown>();
  readonly #failedLosers: Link[] = [];
  #result: Link | undefined;
  #isInternal = false;
  /** Whether the runtime has promise hooks. It is known from the first turn on. */
  hasHooks = false;

  /** Watches promises until `turn` has settled. Calls may overlap. */
  async watch<T>(turn: () => Promise<T>): Promise<T> {
    if (turns++ === 0) stopHooks = Branches.#startHooks();
    this.hasHooks = stopHooks !== undefined;
    try {
      return await turn();
    } finally {
      if (--turns === 0) stopHooks?.();
    }
  }

  /** Calls the function itself. All promises that follow from this call are the function's. */
  enter(call: () => void): void {
    within(frameOf(new Link(this)), call);
  }

  /** Ends a turn. Node reports a rejection only after the pending ticks, so a handler that is added now is in time. */
  guard(): void {
    for (const [link, promise] of this.#unguarded) {
      if (link.isHandled) continue;
      promise.then(undefined, (error: unknown) => {
        if (link.isSettled) this.#rejected.set(link, error);
      });
    }
    this.#unguarded.clear();
  }

  /** Makes the answer of a step. */
  answerOf<Made extends { readonly answer: { readonly promise: object } }>(
    step: string,
    make: () => Made,
  ): Made {
    const made = within(undefined, make);
    links.set(made.answer.promise, Object.assign(new Link(this), { step }));
    return made;
  }

  /** Runs code of `s` whose promises are no branches. */
  internally<T>(call: () => T): T {
    this.#isInternal = true;
    try {
      return call();
    } finally {
      this.#isInternal = false;
    }
  }

  /** The callback that runs now has the function's result. */
  returned(): void {
    this.#result = frame?.link;
  }

  /** The callback that runs now has the error of a branch that had lost its race. */
  loserFailed(): void {
    if (frame !== undefined) this.#failedLosers.push(frame.link);
  }

  /** The first error that nobody has caught so far. */
  uncaught(): { readonly error: unknown } | undefined {
    for (const [link, error] of this.#rejected) if (!link.isHandled) return { error };
    return undefined;
  }

  /** The steps of the branches that still wait, or that failed after they had lost a race. */
  stranded(): string[] {
    return causesApart(
      [...this.#waiting, ...this.#failedLosers],
      this.#result === undefined ? [] : [this.#result],
    );
  }

  static #startHooks(): (() => void) | undefined {
    try {
      return v8.promiseHooks.createHook({
        init: (promise, parent) => {
          if (frame !== undefined) frame.link.owner.#made(frame, promise, parent);
        },
        before: (promise) => {
          const link = links.get(promise);
          frame = link && link.owner.#calledBack(link);
        },
        after: () => {
          // A callback that leads nowhere, as most of `Promise.all`, has handed its outcome to the promise that collects them.
          const { collector, hasCallback = true } = frame?.link ?? {};
          if (frame?.leadsOn === false && !hasCallback && collector?.isSettled === false)
            collector.causes.push(frame.link);
          frame = undefined;
        },
        settled: (promise) => {
          const link = links.get(promise);
          if (link !== undefined) link.owner.#settled(link);
        },
      }) as () => void;
    } catch {
      return undefined;
    }
  }

  #made(by: Frame, promise: Promise<unknown>, parent: object | undefined): void {
    const link = new Link(this);
    link.causes.push(by.link);
    if (parent === undefined) {
      by.made.push(link);
    } else {
      link.parent = links.get(parent);
      if (link.parent !== undefined) link.parent.hasCallback = true;
      // `Promise.all` makes its result first, and then a wrapper for each step just before the callback on that wrapper.
      if (by.last === link.parent && by.made.at(-1) === link.parent) by.made.pop();
      link.collector = by.made.at(-1);
    }
    by.last = link;
    by.leadsOn = true;
    links.set(promise, link);
    this.#unguarded.set(link, promise);
    if (!this.#isInternal) this.#waiting.add(link);
  }

  #calledBack(link: Link): Frame {
    // The wrapper that `await` puts around a step also has a parent: the async function, which has not settled.
    if (link.parent?.isSettled === true) {
      link.parent.isHandled = true;
      link.causes.push(link.parent);
      this.#waiting.delete(link);
    }
    return frameOf(link);
  }

  #settled(link: Link): void {
    link.isSettled = true;
    this.#waiting.delete(link);
    if (frame === undefined || frame.link === link) return;
    link.causes.push(frame.link);
    frame.leadsOn = true;
  }
}

function frameOf(link: Link): Frame {
  return { link, made: [], last: undefined, leadsOn: false };
}

function within<T>(inner: Frame | undefined, call: () => T): T {
  const outer = frame;
  frame = inner;
  try {
    return call();
  } finally {
    frame = outer;
  }
}
