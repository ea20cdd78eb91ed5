import {
  errorReporter,
  type ErrorReporter,
  type ErrorReportOptions,
  QuorateError,
  type Runtime,
} from '@quorate/runtime';
import { nearestName } from '@quorate/runtime/internal';

/** The names of all options of a call. */
export type OptionNames<T> = { readonly [Name in keyof Required<T>]: true };

/** Bounds the memory and the reports for a caller who passes data as options. */
const MAX_REPORTS = 100;

/**
 * Reports each unknown option once. For the calls that a release let pass with one, so that they cannot refuse it; all
 * others use `optionNames`.
 */
export class UnknownOptions {
  readonly #report: ErrorReporter;
  readonly #reported = new Set<string>();

  constructor(runtime: Runtime, options: ErrorReportOptions = {}) {
    this.#report = errorReporter(runtime, options);
  }

  report<T extends object>(call: string, options: T | undefined, known: OptionNames<T>): void {
    if (options === undefined) return;
    if (typeof options !== 'object') {
      this.#once(call, `a ${typeof options} is not an object of options`, known);
      return;
    }
    for (const name in options) {
      if (Object.hasOwn(known, name) || options[name] === undefined) continue;
      // The value is left out: a caller who spreads other settings into the options may have secrets among them.
      this.#once(call, `there is no option ${JSON.stringify(name)}`, known, name);
    }
  }

  #once(call: string, mistake: string, known: object, name?: string): void {
    const key = `${call}: ${mistake}`;
    if (this.#reported.has(key) || this.#reported.size >= MAX_REPORTS) return;
    this.#reported.add(key);
    const names = Object.keys(known);
    const meant = name === undefined ? undefined : nearestName(name, names);
    const guess = meant === undefined ? '.' : `; did you mean ${meant}?`;
    const message = `the call continued, but ${mistake}${guess} Its options are ${names.join(', ')}`;
    this.#report(new QuorateError('UNKNOWN_OPTION', message), `${call} ignored an option`);
  }
}
