import type { ErrorReporter, Health, Runtime } from '@quorate/runtime';
import { HealthTracker } from '@quorate/runtime/internal';
import { TransportError } from '../errors.js';

/** The least silence that counts. With quick heartbeats a busy broker would otherwise be taken for a dead one. */
const MIN_SILENCE_MS = 3_000;
/** The wait doubles up to this factor, so that a broker which blocks its publishers is not flooded with connections. */
const MAX_PATIENCE = 8;

/** The parts of a bus that deal with silence. */
interface Watched {
  readonly advice?: string;
  reconnect?(): void;
}

/** Notices that a broker has fallen silent: this node's own announcements no longer come back. */
export class BrokerWatch {
  readonly #bus: Watched;
  readonly #report: ErrorReporter;
  readonly #health: HealthTracker;
  readonly #heartbeatMs: number;
  readonly #allowedMisses: number;
  /** Counted in heartbeats, because time would blame the broker for a pause of this process. */
  #missed = 0;
  #patience = 1;

  constructor(runtime: Runtime, bus: Watched, heartbeatMs: number, report: ErrorReporter) {
    this.#bus = bus;
    this.#report = report;
    this.#health = new HealthTracker(runtime);
    this.#heartbeatMs = heartbeatMs;
    this.#allowedMisses = Math.max(3, Math.ceil(MIN_SILENCE_MS / heartbeatMs));
  }

  /** This node has announced itself. */
  announced(): void {
    if (++this.#missed <= this.#allowedMisses * this.#patience) return;
    const silentMs = (this.#missed - 1) * this.#heartbeatMs;
    const advice = this.#bus.advice === undefined ? '' : `; ${this.#bus.advice}`;
    const message = `the broker has delivered none of this node's heartbeats for ${String(silentMs)} ms${advice}`;
    const error = new TransportError('BROKER_UNUSABLE', message, { definite: false });
    this.#missed = 0;
    this.#patience = Math.min(MAX_PATIENCE, 2 * this.#patience);
    this.#health.failed(error);
    this.#report(error, 'the link cannot reach its peers, and keeps trying');
    this.#bus.reconnect?.();
  }

  /** A message of this node has come back. */
  echoed(): void {
    this.#missed = 0;
    this.#patience = 1;
    this.#health.succeeded();
  }

  health(): Health {
    return this.#health.health();
  }
}
