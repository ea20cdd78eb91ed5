import { describeError, errorCode, randomId, sleep, systemRuntime } from '@quorate/runtime';
import { probe } from '../silence/probes.js';
import type { Row, Running, Site } from '../silence/row.js';
import type { Setup, Trouble } from './contract.js';

const TICK_MS = 500;
/** Longer than the longest backoff of any part or client, with a lease on top. Counted in ticks, which a busy machine stretches. */
const PATIENCE_MS = 90_000;

/** One row with one setup, under steady traffic: it gets its next piece of work when the last one is done. */
export class PartUnderTest {
  readonly name: string;
  /** What each scenario has shown, by its name. */
  readonly findings = new Map<string, string>();
  readonly #ended = new AbortController();
  #part: Running | undefined;
  #errors: unknown[] = [];
  #done = 0;
  /** Whether it has work that is not done. There is none while the server refuses the test's own client. */
  #hasOpenWork = false;
  /** Whether its work has stopped for good, so that later scenarios can show nothing. */
  #hasStopped = false;

  constructor(
    readonly row: Row,
    readonly setup: Setup,
  ) {
    this.name = `${row.parts[0] ?? ''} on ${row.backend}`;
  }

  get takesPart(): boolean {
    return this.#part !== undefined && !this.#hasStopped;
  }

  async start(defer: Site['defer']): Promise<void> {
    const name = `m${randomId(systemRuntime).slice(0, 12).toLowerCase()}`;
    const noDatabase = () => {
      throw new Error('this backend is no SQL database');
    };
    const part = await this.row.start({
      ...{ name, copy: 0, leaseMs: 10_000, timeoutMs: 5_000, defer },
      ...{ db: noDatabase, pgPool: noDatabase, directDb: noDatabase },
      ...(await this.setup.place(this.row, name)),
      tell: (error) => void (this.#errors = [...this.#errors.slice(-50), error]),
    });
    this.#part = part;
    defer(() => (this.#ended.abort(), part.close({ drainMs: 0 })));
  }

  beginTraffic(): void {
    if (this.#part !== undefined) this.#keepBusy(this.#part, this.#ended.signal).catch(() => undefined);
  }

  /** Resolves with what the row says or does in this trouble. */
  async expectReported({ cause, isOutage = false, spares }: Trouble): Promise<string> {
    const part = this.#running();
    const { givesUp } = this.setup;
    const words = (isOutage ? givesUp : undefined) ?? cause;
    const doneBefore = this.#done;
    // These may have done their share of the last piece just before the trouble. They notice it only with more work.
    if (['Broker', 'Following', 'Sync'].includes(this.row.parts[0] ?? ''))
      void part.work().catch(() => undefined);
    // Where the user's own statement is the first to be refused, the caller gets the error, and the part has nothing to add.
    const tellsOnlyCallers = !isOutage && this.row.withoutRefusals !== undefined;
    const isInHealth = () =>
      part.health().status !== 'working' && words.test(textOf(part.health().lastError));
    const isReported = () =>
      (tellsOnlyCallers || isInHealth()) && this.#errors.some((error) => words.test(textOf(error)));
    let idleTicks = 0;
    const isUnaffected = () => {
      idleTicks = this.#hasOpenWork ? 0 : idleTicks + 1;
      const isRefusedOutside = idleTicks > 10 || spares?.(this.row) === true;
      return this.#done > doneBefore + 1 || (isRefusedOutside && part.health().status === 'working');
    };
    await this.#until(
      `naming ${String(words)}`,
      () => this.#asksForRestart() || isReported() || (!isOutage && isUnaffected()),
    );
    if (this.#asksForRestart()) {
      this.#hasStopped = true;
      return 'stops, and asks for a restart';
    }
    if (!isReported()) return 'unaffected';
    if (isOutage && !probe(part, 'live')) throw this.#broken('alive');
    if (!isInHealth()) return 'tells its caller the cause';
    this.#hasStopped = words === givesUp;
    return this.#hasStopped ? 'says that its client has given up' : 'names the cause';
  }

  /** Waits until the work that it had is done, and new work too. Resolves with the time that this took. */
  async recover(): Promise<string> {
    const [doneBefore, begun] = [this.#done, systemRuntime.monotonic()];
    await this.#until('back', () => this.#done > doneBefore + 1).catch((error: unknown) => {
      this.#hasStopped = true;
      throw error;
    });
    const seconds = Math.round((systemRuntime.monotonic() - begun) / 1_000);
    await this.#until('healthy', () => this.#running().health().status === 'working');
    this.#errors = [];
    return `back in ${seconds} s`;
  }

  /** A node of a replicated log stops when a write to its storage fails, as its manual says of a crash too. */
  #asksForRestart(): boolean {
    const part = this.#running();
    return this.row.parts[0] === 'ReplicatedLog' && part.health().retrying === false && !probe(part, 'live');
  }

  async #keepBusy(part: Running, signal: AbortSignal): Promise<void> {
    // The rows of the transport number their work in one byte.
    const pauseMs = this.row.parts.includes('Transport') ? 2_000 : 1_000;
    for (;;) {
      await sleep(systemRuntime, pauseMs, { signal });
      const isDone = await part.work().catch(() => undefined);
      if (isDone === undefined) continue;
      this.#hasOpenWork = true;
      const ask = () => Promise.resolve().then(isDone);
      while (!(await ask().catch(() => false))) await sleep(systemRuntime, TICK_MS, { signal });
      this.#hasOpenWork = false;
      this.#done++;
    }
  }

  async #until(what: string, holds: () => boolean): Promise<void> {
    for (let ticks = 0; !holds(); ticks++) {
      if (ticks * TICK_MS >= PATIENCE_MS) throw this.#broken(what);
      await sleep(systemRuntime, TICK_MS);
    }
  }

  #broken(what: string): Error {
    const { status, lastError } = this.#running().health();
    const errors = [...new Set(this.#errors.map((error) => textOf(error).slice(0, 400)))]
      .slice(-2)
      .join('\n    ');
    return new Error(`not ${what}; it is ${status} with ${textOf(lastError)}, and reported:\n    ${errors}`);
  }

  #running(): Running {
    if (this.#part === undefined) throw new Error('it has not started');
    return this.#part;
  }
}

/** An error with its causes. The rows of brokers give the outcome of a publish as a cause. */
function textOf(error: unknown): string {
  const { message, cause, failed } = (error ?? {}) as { message?: string; cause?: unknown; failed?: unknown };
  if (failed !== undefined) return textOf(failed);
  const own = `${errorCode(error) ?? ''} ${message ?? describeError(error)}`;
  return cause === undefined ? own : `${own} <- ${textOf(cause)}`;
}
