import {
  abortable,
  backoff,
  type Deadline,
  deadline,
  deferred,
  onAbort,
  type Place,
  Places,
  sleep,
} from '@quorate/runtime';
import { CallJudge, type InFlight, type PublishOutcome } from './core/delivery.js';
import { LeaseLostError, RelayClosedError } from './errors.js';
import { outboxEvents } from './events.js';
import type { RelaySettings } from './relay-options.js';
import type { Fetched, Judged, RelayStore, Settlement } from './relay-store.js';

interface Call<T extends object> {
  readonly messages: readonly Fetched<T>[];
  readonly place: Place;
  readonly deadline: Deadline;
}

/**
 * Carries messages to the publisher and its verdicts to the database.
 *
 * Calls wait until one of the `concurrency` places is free; calls that hang give theirs up, see `Places`. Keys that failed
 * before wait in a line of their own and take at most half of the places, so that healthy ones always get on. Verdicts gather
 * while the previous ones are being written, so that many small calls share one statement. A message stays in flight from
 * `accept` until its verdict is written.
 */
export class Courier<T extends object> {
  readonly #settings: RelaySettings<T>;
  readonly #store: Pick<RelayStore<T>, 'settle'>;
  readonly #inFlight: InFlight<Fetched<T>>;
  readonly #onSettled: () => void;
  readonly #places: Places;
  #fresh: (readonly Fetched<T>[])[] = [];
  #retried: (readonly Fetched<T>[])[] = [];
  readonly #active = new Set<Call<T>>();
  #verdicts: Judged<T>[] = [];
  #writing = false;
  readonly #idle = deferred();
  #closing: AbortSignal | undefined;

  constructor(
    settings: RelaySettings<T>,
    store: Pick<RelayStore<T>, 'settle'>,
    inFlight: InFlight<Fetched<T>>,
    onSettled: () => void,
  ) {
    this.#settings = settings;
    this.#store = store;
    this.#inFlight = inFlight;
    this.#onSettled = onSettled;
    this.#places = new Places(settings.runtime, { limit: settings.concurrency }, () => {
      this.#pump();
    });
  }

  /** Whether to fetch more: places would stay empty, and the bound on messages leaves room for a page. */
  get hungry(): boolean {
    const { concurrency, batchSize, maxInFlight } = this.#settings;
    return this.#fresh.length < concurrency && this.#inFlight.messages + batchSize <= maxInFlight;
  }

  /** Takes calls whose messages were admitted as in flight. */
  accept(calls: readonly (readonly Fetched<T>[])[]): void {
    for (const call of calls) (isRetried(call) ? this.#retried : this.#fresh).push(call);
    this.#pump();
  }

  /** Ends the work on partitions that are lost. */
  drop(partitions: readonly number[]): void {
    const lost = new Set(partitions);
    const isLost = ({ partition }: Fetched<T>): boolean => lost.has(partition);
    const keep = (call: readonly Fetched<T>[]): (readonly Fetched<T>[])[] => {
      this.#inFlight.settle(call.filter(isLost));
      const kept = call.filter((message) => !isLost(message));
      return kept.length > 0 ? [kept] : [];
    };
    this.#fresh = this.#fresh.flatMap(keep);
    this.#retried = this.#retried.flatMap(keep);
    for (const call of this.#active) {
      const gone = new Set(call.messages.filter(isLost).map(({ partition }) => partition));
      if (gone.size > 0) call.deadline.abort(new LeaseLostError([...gone]));
    }
    this.#checkIdle();
  }

  /** Lets the calls under way end, aborts them after `drainMs`, and writes down their verdicts. */
  async close(drainMs: number): Promise<void> {
    for (const call of [...this.#fresh.splice(0), ...this.#retried.splice(0)]) this.#inFlight.settle(call);
    const drain = deadline(this.#settings.runtime, drainMs);
    this.#closing = drain.signal;
    onAbort(drain.signal, () => {
      for (const call of this.#active) call.deadline.abort(new RelayClosedError(drainMs));
    });
    this.#checkIdle();
    await this.#idle.promise;
    drain[Symbol.dispose]();
  }

  #pump(): void {
    while (this.#places.free > 0) {
      const messages = (this.#mayRetry() ? this.#retried.shift() : undefined) ?? this.#fresh.shift();
      if (messages === undefined) return;
      void this.#carry(messages);
    }
  }

  #mayRetry(): boolean {
    if (this.#retried.length === 0 || this.#places.crowded) return false;
    let retrying = 0;
    for (const { messages, place } of this.#active) if (isRetried(messages) && !place.slow) retrying++;
    return retrying < this.#settings.concurrency / 2;
  }

  async #carry(messages: readonly Fetched<T>[]): Promise<void> {
    const { runtime, publish, publishTimeoutMs, policy } = this.#settings;
    const limit = deadline(runtime, publishTimeoutMs, { what: 'publish' });
    const call: Call<T> = { messages, deadline: limit, place: this.#places.take() };
    this.#active.add(call);
    const judge = new CallJudge(messages, policy);
    const report = (fetched: Fetched<T> | undefined, outcome: PublishOutcome): void => {
      const verdict = fetched && judge.judge(fetched, outcome);
      if (fetched === undefined || verdict === undefined) return;
      this.#verdicts.push({ fetched, verdict });
      void this.#write();
    };
    let rest: PublishOutcome = 'skipped';
    try {
      const published = publish(
        messages.map(({ message }) => message),
        limit.signal,
        (index, outcome) => {
          report(messages[index], outcome);
        },
      );
      // A publisher that ignores its signal is left alone: whatever it still sends arrives twice, in order.
      await abortable(published, limit.signal);
    } catch (error) {
      const ours = error instanceof LeaseLostError || error instanceof RelayClosedError;
      if (!ours) rest = { failed: error };
    }
    for (const message of judge.unjudged()) report(message, rest);
    limit[Symbol.dispose]();
    this.#active.delete(call);
    call.place.leave();
    this.#checkIdle();
  }

  /** Writes verdicts down until there are none. While the database is away it keeps trying, until the relay closes. */
  async #write(): Promise<void> {
    if (this.#writing) return;
    this.#writing = true;
    const { runtime, failures } = this.#settings;
    const delays = backoff(runtime, { minMs: 20, maxMs: 1_000 });
    // Verdicts that come in the same turn share the statement.
    await Promise.resolve();
    while (this.#verdicts.length > 0) {
      const judged = this.#verdicts;
      this.#verdicts = [];
      let refused: Settlement<T>['refused'] = [];
      try {
        const startedAt = runtime.monotonic();
        const settlement = await this.#store.settle(judged);
        ({ refused } = settlement);
        delays.reset();
        this.#announce(judged, settlement.fenced, runtime.monotonic() - startedAt);
      } catch (error) {
        failures.error('settle', error);
        if (this.#closing?.aborted !== true) {
          this.#verdicts = [...judged, ...this.#verdicts];
          await sleep(runtime, delays.nextMs(), { signal: this.#closing, keepAlive: true }).catch(
            () => undefined,
          );
          continue;
        }
      }
      const held = new Set(refused.map(({ fetched }) => fetched));
      for (const { fetched, error } of refused) this.#holdBack(fetched, error);
      this.#inFlight.settle(judged.map(({ fetched }) => fetched).filter((fetched) => !held.has(fetched)));
      this.#onSettled();
    }
    this.#writing = false;
    this.#checkIdle();
  }

  /** The database refuses the verdict on a message. Its key waits as after a failure; nothing else does. */
  #holdBack(fetched: Fetched<T>, error: unknown): void {
    const { runtime, failures, policy } = this.#settings;
    failures.error('settle', error);
    runtime.setTimer(policy.delayMs(fetched.attempts + 1), () => {
      this.#inFlight.settle([fetched]);
      this.#onSettled();
    });
  }

  #announce(judged: readonly Judged<T>[], fenced: number, durationMs: number): void {
    const { owner, failures } = this.#settings;
    if (outboxEvents.settled.active) {
      const count = (what: string): number => judged.filter(({ verdict }) => verdict.do === what).length;
      const [published, failed, dead] = [count('ack'), count('retry'), count('bury')];
      outboxEvents.settled.publish({ owner, published, failed, dead, fenced, durationMs });
    }
    failures.messages(
      judged.flatMap(({ fetched, verdict }) => {
        if (verdict.do !== 'retry' && verdict.do !== 'bury') return [];
        const { topic, key, attempts, message } = fetched;
        const retryAfterMs = verdict.do === 'retry' ? verdict.delayMs : undefined;
        return [{ id: message.id, topic, key, attempts: attempts + 1, error: verdict.error, retryAfterMs }];
      }),
    );
  }

  #checkIdle(): void {
    const busy = this.#active.size + this.#fresh.length + this.#retried.length + this.#verdicts.length > 0;
    if (this.#closing !== undefined && !busy && !this.#writing) this.#idle.resolve();
  }
}

/** Whether the key of a call failed before. */
function isRetried(call: readonly { readonly attempts: number }[]): boolean {
  return (call[0]?.attempts ?? 0) > 0;
}
