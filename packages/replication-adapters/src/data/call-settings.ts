import { numberOption } from '@quorate/runtime';
import { copyOptions } from '@quorate/runtime/internal';
import type { CallOptions, WriteOptions } from './contract.js';

export const CALL = { timeoutMs: true, signal: true } as const;
export const READ = { ...CALL, level: true } as const;
const WRITE = {
  ...CALL,
  ttlMs: true,
  expiresAt: true,
  ack: true,
  ifVersion: true,
  context: true,
} as const;
/** A read's result or a scan's item can be the options of a write. Its `context` then protects what the read did not see. */
const RESULT_NAMES = ['key', 'value', 'version', 'token', 'siblings'];
export const CLOSE = { drainMs: true } as const;

/** The part of a group's options that applies to those of each call. */
export class CallSettings {
  readonly #timeoutMs: number | undefined;

  constructor(timeoutMs: number | undefined) {
    this.#timeoutMs = timeoutMs === undefined ? undefined : numberOption('timeoutMs', timeoutMs, { min: 1 });
  }

  /** Checks the names of a call's options, and adds the group's deadline unless they have one. */
  of<T extends CallOptions>(
    given: T,
    known: { readonly [Name in keyof Required<T>]: true },
    unused?: readonly string[],
  ): T {
    const options = copyOptions('options', given, known, unused);
    const timeoutMs = this.#timeoutMs;
    return timeoutMs === undefined || options.timeoutMs !== undefined ? options : { ...options, timeoutMs };
  }

  /** Like {@link CallSettings.of}, for `write` and `delete`. */
  ofWrite(options: WriteOptions): WriteOptions {
    const hasContext = (options as WriteOptions | null)?.context !== undefined;
    return this.of(options, WRITE, hasContext ? RESULT_NAMES : undefined);
  }
}
