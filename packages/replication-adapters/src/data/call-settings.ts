import { numberOption, optionNames } from '@quorate/runtime';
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
const WRITE_AFTER_READ = {
  ...WRITE,
  key: true,
  value: true,
  version: true,
  token: true,
  siblings: true,
} as const;
export const CLOSE = { drainMs: true } as const;

/** The part of a group's options that applies to those of each call. */
export class CallSettings {
  readonly #timeoutMs: number | undefined;

  constructor(timeoutMs: number | undefined) {
    this.#timeoutMs = timeoutMs === undefined ? undefined : numberOption('timeoutMs', timeoutMs, { min: 1 });
  }

  /** Checks the names of a call's options, and adds the group's deadline unless they have one. */
  of<T extends CallOptions>(options: T, known: { readonly [Name in keyof Required<T>]: true }): T {
    optionNames('options', options, known);
    const timeoutMs = this.#timeoutMs;
    return timeoutMs === undefined || options.timeoutMs !== undefined ? options : { ...options, timeoutMs };
  }

  /** Like {@link CallSettings.of}, for `write` and `delete`. */
  ofWrite(options: WriteOptions): WriteOptions {
    const hasContext = (options as WriteOptions | null)?.context !== undefined;
    return this.of(options, hasContext ? WRITE_AFTER_READ : WRITE);
  }
}
