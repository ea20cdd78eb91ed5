/** Commands and scripts with a deadline, on the user's client or on a connection of our own. */
import { asError, onAbort, type Runtime } from '@quorate/runtime';
import { Deadlines } from '@quorate/runtime/internal';
import { hash } from 'node:crypto';
import type { RedisArgument, RedisCommand, RedisResult, Sender } from './driver.js';
import { isError } from '../errors/thrown-values.js';

/** A Lua script, and the digest by which a server knows it once it has run it. */
export interface RedisScript {
  readonly text: string;
  readonly digest: string;
}

/** Prepares a script. Do it once, not for each call. */
export function redisScript(text: string): RedisScript {
  return { text, digest: hash('sha1', text) };
}

/** Options of one call. */
export interface RedisCallOptions {
  /**
   * The deadline, in milliseconds; add the time that the command blocks. `Infinity` is for callers with a deadline of their own.
   * @defaultValue the `timeoutMs` of `openRedis`
   */
  readonly timeoutMs?: number | undefined;
  /** Ends the wait with the signal's reason. The command may still run. */
  readonly signal?: AbortSignal | undefined;
  /** Strings in the reply are buffers. Batches do not support it. */
  readonly bytes?: boolean | undefined;
}

/** One call that waits for its answer. */
export interface Call {
  readonly sender: Sender;
  /** Makes the error of a missed deadline. */
  silent(timeoutMs: number): Error;
  /** The caller no longer waits: the deadline passed, or its signal aborted. */
  abandoned?(): void;
}

const tables = new WeakMap<Runtime, Deadlines>();

/** The deadlines of all Redis calls on a runtime. */
export function deadlinesOf(runtime: Runtime): Deadlines {
  let table = tables.get(runtime);
  if (table === undefined) tables.set(runtime, (table = new Deadlines(runtime)));
  return table;
}

/**
 * Settles as `answer` does, or rejects with the error of `silent` at the deadline. After a stall of this process the timer fires
 * before the socket is read, so the answer gets one more turn of the event loop.
 */
export function answerWithin<T>(
  deadlines: Deadlines,
  answer: Promise<T>,
  timeoutMs: number,
  silent: () => Error,
): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    let timer = deadlines.setTimer(timeoutMs, () => {
      timer = deadlines.setTimer(1, () => {
        reject(silent());
      });
    });
    answer.then(
      (value) => {
        timer.cancel();
        resolve(value);
      },
      (error: unknown) => {
        timer.cancel();
        reject(asError(error));
      },
    );
  });
}

/**
 * Sends commands. Keys get the client's `keyPrefix`; names inside scripts, channels and names in replies do not lose or get it.
 * Replies are the client's own: only those of scripts have the same shape with every client.
 */
export abstract class RedisCommands {
  readonly #deadlines: Deadlines;
  /** The default deadline of a call, in milliseconds. */
  readonly timeoutMs: number;

  constructor(runtime: Runtime, timeoutMs: number) {
    this.#deadlines = deadlinesOf(runtime);
    this.timeoutMs = timeoutMs;
  }

  /** Chooses the connection of a call. */
  protected abstract begin(): Call;

  /** Sends one command: `command(['hget', key, field])`. */
  command(command: RedisCommand, options: RedisCallOptions = {}): Promise<unknown> {
    return this.#call(options, (sender) => sender.send(command, options.bytes === true));
  }

  /** Runs a script by its digest, and sends its text if the server does not know it. */
  run(
    { text, digest }: RedisScript,
    keys: readonly string[],
    args: readonly RedisArgument[],
    options: RedisCallOptions = {},
  ): Promise<unknown> {
    const bytes = options.bytes === true;
    return this.#call(options, (sender, wait) =>
      sender.send(['evalsha', digest, keys.length, ...keys, ...args], bytes).catch((error: unknown) => {
        if (wait.isOver || !isUnknownScript(error)) throw error;
        return sender.send(['eval', text, keys.length, ...keys, ...args], bytes);
      }),
    );
  }

  /** Sends commands one right behind the other, on one connection. In a cluster their keys must share a slot. */
  pipeline(
    commands: readonly RedisCommand[],
    options: RedisCallOptions = {},
  ): Promise<readonly RedisResult[]> {
    return this.#call(options, (sender) => sender.batch(commands, false));
  }

  /** Runs commands between MULTI and EXEC. It rejects if Redis refuses all of them, as it does for want of memory. */
  multi(commands: readonly RedisCommand[], options: RedisCallOptions = {}): Promise<readonly RedisResult[]> {
    return this.#call(options, (sender) => sender.batch(commands, true));
  }

  /**
   * Runs a script, and waits until replicas have its writes. `WAIT` counts the writes of its own connection, so both go in one
   * pipeline, which follows the redirects of a cluster as a whole. Resolves with the script's reply and the number of replicas that confirmed.
   */
  runAndWait(
    { text, digest }: RedisScript,
    keys: readonly string[],
    args: readonly RedisArgument[],
    { replicas, timeoutMs }: { readonly replicas: number; readonly timeoutMs: number },
    options: RedisCallOptions = {},
  ): Promise<{ readonly reply: unknown; readonly replicas: number }> {
    return this.#call(options, async (sender, wait) => {
      const send = (name: string, script: string): Promise<readonly RedisResult[]> =>
        sender.batch(
          [
            [name, script, keys.length, ...keys, ...args],
            ['wait', replicas, timeoutMs],
          ],
          false,
        );
      let [ran, waited] = await send('evalsha', digest);
      if (!wait.isOver && isUnknownScript(ran?.[0])) [ran, waited] = await send('eval', text);
      const error = ran?.[0] ?? waited?.[0];
      if (error) throw error;
      return { reply: ran?.[1], replicas: Number(waited?.[1]) };
    });
  }

  #call<T>(
    { timeoutMs = this.timeoutMs, signal }: RedisCallOptions,
    send: (sender: Sender, wait: { readonly isOver: boolean }) => Promise<T>,
  ): Promise<T> {
    const wait = { isOver: false };
    let call: Call;
    let answer: Promise<T>;
    try {
      signal?.throwIfAborted();
      call = this.begin();
      answer = send(call.sender, wait);
    } catch (error) {
      return Promise.reject(asError(error));
    }
    if (timeoutMs === Infinity && signal === undefined) return answer;
    const abandon = (error: Error): Error => {
      wait.isOver = true;
      call.abandoned?.();
      return error;
    };
    if (signal !== undefined) {
      const sent = answer;
      answer = new Promise<T>((resolve, reject) => {
        const ignore = onAbort(signal, () => {
          reject(asError(signal.reason));
          abandon(asError(signal.reason));
        });
        void sent.then(resolve, reject).then(ignore);
      });
    }
    if (timeoutMs === Infinity) return answer;
    return answerWithin(this.#deadlines, answer, timeoutMs, () => abandon(call.silent(timeoutMs)));
  }
}

function isUnknownScript(error: unknown): boolean {
  return isError(error) && /^NOSCRIPT|NoScriptError/.test(error.message);
}
