/** The promise that a saga's function gets for a step, a wait or a child. */
import { AsyncResource } from 'node:async_hooks';
import { type Deferred, deferred } from '@quorate/runtime';
import type { Request } from './requests.js';

/** Learns what the function does with its steps. */
export interface AskedObserver {
  /** It waits for a step that has no outcome yet. */
  readonly awaited: (step: Asked) => void;
  /** It has abandoned a step, or waits for it again. */
  readonly changed: (step: Asked) => void;
}

/** A step that the function has asked for. It is the promise that the function gets, so that it knows who waits for it. */
export class Asked implements Promise<unknown> {
  readonly [Symbol.toStringTag] = 'Promise';
  readonly name: string;
  readonly request: Request;
  readonly answer: Deferred<unknown> = deferred();
  /** The asynchronous context in which the function asked. The step runs in it, and so sees the function's `AsyncLocalStorage`. */
  readonly scope: AsyncResource = new AsyncResource('SagaStep');
  /** The number of awaits that wait for it, and of races that it has not lost. */
  watchers = 0;
  /** Whether anybody ever waited for it. */
  awaited = false;
  /** Whether the function has got its outcome. */
  isAnswered = false;
  readonly #observer: AskedObserver;

  constructor(name: string, request: Request, observer: AskedObserver) {
    this.name = name;
    this.request = request;
    this.#observer = observer;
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
    if (change === 1 && !this.isAnswered) this.#observer.awaited(this);
    if (was !== this.isAbandoned) this.#observer.changed(this);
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
