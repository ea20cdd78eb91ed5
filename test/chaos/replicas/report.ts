import { systemRuntime } from '@quorate/runtime';
import type { ChaosResult } from '../run.js';
import { until } from '../waiting.js';

const SHOWN_DETAILS = 5;

/** Collects the findings, counts and warnings of a run. */
export class Report {
  readonly #findings = new Map<string, string>();
  readonly #counts: Record<string, number> = {};
  readonly #warnings = new Map<string, { count: number; from: string; to: string }>();
  readonly #startedMs = systemRuntime.monotonic();
  readonly #log: ((line: string) => void) | undefined;

  constructor(log: ((line: string) => void) | undefined) {
    this.#log = log;
  }

  say(line: string): void {
    this.#log?.(`${this.#seconds().padStart(6)} s  ${line}`);
  }

  count(what: string, times = 1): void {
    this.#counts[what] = (this.#counts[what] ?? 0) + times;
  }

  warn(message: string): void {
    const kind = message.replaceAll(/"[^"]*"|\d+/g, '#').slice(0, 240);
    const to = this.#seconds();
    const { count = 0, from = to } = this.#warnings.get(kind) ?? {};
    this.#warnings.set(kind, { count: count + 1, from, to });
  }

  /** Fails the run. */
  wrong(what: string, details: readonly string[] = []): void {
    const lines = [`after ${this.#seconds()} s, ${what}`, ...details.slice(0, SHOWN_DETAILS)];
    if (details.length > SHOWN_DETAILS) lines.push(`and ${details.length - SHOWN_DETAILS} more`);
    if (!this.#findings.has(what)) this.#findings.set(what, lines.join('\n  '));
  }

  /** Waits for a condition, but no longer once the run has failed. */
  until(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    return until(what, () => {
      if (this.#findings.size > 0) throw new Error(`the run stopped waiting until ${what}`);
      return holds();
    });
  }

  result(): ChaosResult {
    return {
      findings: [...this.#findings.values()],
      counts: this.#counts,
      warnings: [...this.#warnings].map(
        ([kind, { count, from, to }]) => `${count} × from ${from} to ${to} s: ${kind}`,
      ),
    };
  }

  #seconds(): string {
    return ((systemRuntime.monotonic() - this.#startedMs) / 1_000).toFixed(1);
  }
}
