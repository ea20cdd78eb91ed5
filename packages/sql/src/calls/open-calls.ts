/**
 * Ties a call of the toolkit, such as `publish`, to the transaction in which it began.
 *
 * A call may send several statements, and under `Promise.all` its transaction can end between two of them. The next one would
 * commit by itself, or join the transaction of the connection's next user. So each transaction and savepoint knows its open calls:
 *
 * - A rollback abandons the calls, and their further statements are refused.
 * - A commit waits for the calls, except for those that run the user's work, which may itself wait for the commit.
 */
import { deferred, type Deferred, type Runtime } from '@quorate/runtime';
import { processWide, settleWithin } from '@quorate/runtime/internal';
import { rolledBackError } from '../errors.js';

/** The longest wait of a commit. A call may need a second connection, which a full pool has only after the commit. */
const COMMIT_WAIT_MS = 5_000;

const sending = /* @__PURE__ */ processWide('sql#sendingCall', (): { call?: Call | undefined } => ({}));

/** The call that is handing a statement to the client. Ask before the first `await`. */
export function sendingCall(): Call | undefined {
  return sending.call;
}

/** The answer to a statement that comes after a rollback. The client would have run it, so it may have no handler. */
export function refusedStatement(): Promise<never> {
  const refusal = Promise.reject(rolledBackError());
  refusal.catch(() => undefined);
  return refusal;
}

/** One call, from its first line to its result. */
export class Call {
  #isAbandoned = false;
  /** Undefined once the call has ended. */
  #onEnd: (() => void)[] | undefined = [];
  #awaited: Deferred<void> | undefined;
  #failure: unknown;

  constructor(readonly delaysCommit: boolean) {}

  get isAbandoned(): boolean {
    return this.#isAbandoned;
  }

  get hasEnded(): boolean {
    return this.#onEnd === undefined;
  }

  /** The error of a statement after which the transaction cannot commit. */
  get failure(): unknown {
    return this.#failure;
  }

  /** Throws after a rollback. */
  check(): void {
    if (this.isAbandoned) throw rolledBackError();
  }

  /** Hands a statement to the client, unless a rollback came first. */
  send<T>(statement: () => Promise<T>): Promise<T> {
    if (this.isAbandoned) return refusedStatement();
    const caller = sending.call;
    sending.call ??= this;
    try {
      return statement();
    } finally {
      sending.call = caller;
    }
  }

  fail(error: unknown): void {
    this.#failure ??= error;
  }

  abandon(): void {
    this.#isAbandoned = true;
  }

  end(): void {
    for (const listen of this.#onEnd ?? []) listen();
    this.#onEnd = undefined;
  }

  onEnd(listen: () => void): void {
    if (this.#onEnd === undefined) listen();
    else this.#onEnd.push(listen);
  }

  /** Waits for the end on behalf of a commit. */
  finish(): Promise<void> {
    (this.#awaited ??= deferred()).resolve();
    return new Promise((resolve) => this.onEnd(resolve));
  }

  /** Resolves when a commit waits for this call. */
  whenAwaited(): Promise<void> {
    return (this.#awaited ??= deferred()).promise;
  }
}

/** The open calls of a transaction or a savepoint. */
export class OpenCalls {
  /** Each call with the savepoints that were made since it began. */
  readonly #calls = new Map<Call, Set<string> | undefined>();

  get isEmpty(): boolean {
    return this.#calls.size === 0;
  }

  get delaysCommit(): boolean {
    return !this.isEmpty && this.#awaitedCalls().length > 0;
  }

  has(call: Call): boolean {
    return this.#calls.has(call);
  }

  add(call: Call): void {
    this.#calls.set(call, undefined);
    call.onEnd(() => this.#calls.delete(call));
  }

  noteSavepoint(name: string): void {
    for (const [call, names = new Set<string>()] of this.#calls) this.#calls.set(call, names.add(name));
  }

  /** Abandons all calls, or those that began after a savepoint. */
  rollBack(savepoint?: string): void {
    for (const [call, names] of this.#calls) {
      if (savepoint !== undefined && names?.has(savepoint) === true) continue;
      call.abandon();
      this.#calls.delete(call);
    }
  }

  /** After a commit, so that the rollback of a later transaction leaves these calls alone. */
  clear(): void {
    this.#calls.clear();
  }

  /** Waits for the calls that delay a commit. Resolves with the first `failure` among them. */
  async finish(runtime: Runtime, timeoutMs: number = COMMIT_WAIT_MS): Promise<unknown> {
    let failure: unknown;
    const finishAll = async (): Promise<void> => {
      for (let calls; (calls = this.#awaitedCalls()).length > 0;) {
        await Promise.all(calls.map((call) => call.finish()));
        failure ??= calls.find((call) => call.failure !== undefined)?.failure;
      }
    };
    await settleWithin(runtime, timeoutMs, finishAll());
    return failure;
  }

  #awaitedCalls(): Call[] {
    return [...this.#calls.keys()].filter((call) => call.delaysCommit);
  }
}
