import { type ErrorReportOptions, numberOption, type Runtime } from '@quorate/runtime';
import type { CallOptions } from './contract.js';
import { type OptionNames, UnknownOptions } from '../support/unknown-options.js';

export const CALL = { timeoutMs: true, signal: true } as const;
export const READ = { ...CALL, level: true } as const;
export const WRITE = {
  ...CALL,
  ttlMs: true,
  expiresAt: true,
  ack: true,
  ifVersion: true,
  context: true,
} as const;
export const CLOSE = { drainMs: true } as const;

/** The part of a group's options that applies to those of each call. */
export class CallSettings {
  readonly #timeoutMs: number | undefined;
  readonly #unknown: UnknownOptions;

  constructor(runtime: Runtime, options: ErrorReportOptions & { readonly timeoutMs?: number }) {
    const { timeoutMs } = options;
    this.#timeoutMs = timeoutMs === undefined ? undefined : numberOption('timeoutMs', timeoutMs, { min: 1 });
    this.#unknown = new UnknownOptions(runtime, options);
  }

  /** The options of a call, with the group's deadline unless they have one. */
  timed<T extends CallOptions>(options: T): T {
    const timeoutMs = this.#timeoutMs;
    return timeoutMs === undefined || options.timeoutMs !== undefined ? options : { ...options, timeoutMs };
  }

  reportUnknown<T extends object>(call: string, options: T | undefined, known: OptionNames<T>): void {
    this.#unknown.report(call, options, known);
  }

  /** Like {@link CallSettings.timed}, and reports the options that the call does not have. */
  of<T extends CallOptions>(call: string, options: T | undefined, known: OptionNames<T>): T {
    this.#unknown.report(call, options, known);
    return this.timed(options ?? ({} as T));
  }
}
