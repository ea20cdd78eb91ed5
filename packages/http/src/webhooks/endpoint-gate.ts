/** Decides whether a webhook is sent now or put off, and notes what its request has shown about the endpoint. */
import { hash } from 'node:crypto';
import { NonRetryableError, RetryAfterError } from '@quorate/outbox';
import { type BackoffOptions, QuorateError, type Runtime } from '@quorate/runtime';
import { backoffDelayMs } from '@quorate/runtime/internal';
import { Pacer, SLOW_MS } from './pacer.js';
import { type Outage, Rests, type RestStore } from './rests.js';

/** The options of the sender that concern rests. */
export interface GateSettings {
  readonly runtime: Runtime;
  readonly timeoutMs: number;
  readonly maxAttempts: number;
  readonly backoff: BackoffOptions;
}

/** One attempt at a webhook. */
export interface Delivery {
  readonly endpoint: string;
  readonly url: URL;
  readonly message: { readonly id: string; readonly createdAt: number };
  readonly signal: AbortSignal;
}

/** A status, and the delay that its `Retry-After` asks for. */
export interface Reply {
  readonly status: number;
  readonly askedMs: number | undefined;
}

const MAX_REST_MS = 600_000;
const HOUR_MS = 3_600_000;
/** The time to store the outcome of a trial. */
const TRIAL_GRACE_MS = 5_000;

/** The gate in front of the requests of one sender. */
export class EndpointGate {
  readonly #settings: GateSettings;
  readonly #rests: Rests;
  readonly #pacer: Pacer;
  readonly #giveUpMs: number;

  constructor(settings: GateSettings, store: RestStore | undefined) {
    this.#settings = settings;
    this.#rests = new Rests(settings.runtime, store);
    this.#pacer = new Pacer(settings.runtime);
    // Waiting uses no attempt, so time has to end the backlog of an endpoint that never comes back.
    let allDelaysMs = settings.maxAttempts > 10_000 ? Infinity : 0;
    for (let made = 1; made < settings.maxAttempts && allDelaysMs < Infinity; made++)
      allDelaysMs += this.#backoffMs(made);
    this.#giveUpMs = Math.max(24 * HOUR_MS, allDelaysMs);
  }

  /** Calls `send`, or throws the error that tells the relay when to come back. */
  async pass(delivery: Delivery, send: () => Promise<Reply>): Promise<Reply> {
    const { runtime, timeoutMs } = this.#settings;
    const id = stateIdOf(delivery);
    if (this.#pacer.holdsBack(id)) throw this.#putOff(delivery, this.#pacer.joinLine('doubtful'));
    const outage = await this.#rests.outageOf(id);
    if (outage !== undefined && outage.waitMs > 0) throw this.#putOff(delivery, outage.waitMs, outage);
    using turn = this.#pacer.begin(id, outage !== undefined);
    if (turn === undefined)
      throw this.#putOff(delivery, this.#pacer.joinLine(outage ? 'trial' : 'doubtful'), outage);
    const trial = outage && (await this.#rests.claimTrial(id, timeoutMs + TRIAL_GRACE_MS));
    if (outage !== undefined && trial === undefined) throw this.#putOff(delivery, SLOW_MS);

    // The outcome of the request stands even if its note is lost. The next read of a state reports a database that fails.
    const ignore = (): void => undefined;
    const rest = (askedMs = 0): Promise<void> => {
      const restMs = (failures: number): number =>
        askedMs > 0 ? askedMs : Math.min(MAX_REST_MS, this.#backoffMs(failures));
      return this.#rests.failed(id, { message: delivery.message.id, trial, restMs }).catch(ignore);
    };
    const begunAt = runtime.monotonic();
    const reply = await send().catch(async (error: unknown) => {
      // A connection that is refused at once holds up nobody.
      const wasSilent =
        runtime.monotonic() - begunAt >= Math.min(SLOW_MS, timeoutMs / 2) && turn.isEndpointSilent();
      if (!delivery.signal.aborted && (wasSilent || trial !== undefined)) await rest();
      throw error;
    });
    turn.answered();
    if (reply.status === 429 || (reply.status === 503 && reply.askedMs !== undefined))
      await rest(reply.askedMs);
    else if (trial !== undefined) await this.#rests.passed(id, trial).catch(ignore);
    return reply;
  }

  #putOff({ endpoint, message }: Delivery, waitMs: number, outage?: Outage): Error {
    const cause = new QuorateError(
      'WEBHOOK_ENDPOINT_RESTS',
      `the endpoint ${JSON.stringify(endpoint)} gets more webhooks once it has answered a trial request`,
    );
    const waitedMs =
      outage === undefined ? 0 : Math.min(outage.lastedMs, this.#settings.runtime.now() - message.createdAt);
    if (waitedMs > this.#giveUpMs)
      return new NonRetryableError('the webhook has waited for longer than all its attempts would take', {
        cause,
      });
    // An old backlog asks less often.
    const delayMs = Math.max(waitMs, Math.min(HOUR_MS, waitedMs / 10));
    return new RetryAfterError(delayMs, { usesAttempt: false, quiet: true, cause });
  }

  #backoffMs(failures: number): number {
    const { runtime, backoff } = this.#settings;
    return backoffDelayMs(runtime, failures, { ...backoff, jitter: 'none' });
  }
}

/** An endpoint that gets a new address starts afresh. The query may have a token that changes. */
function stateIdOf({ endpoint, url }: Delivery): string {
  const name = JSON.stringify(['webhook-endpoint', 1, endpoint, url.origin + url.pathname]);
  return hash('sha256', name).slice(0, 32);
}
