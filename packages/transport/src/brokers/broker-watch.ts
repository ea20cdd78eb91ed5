import { describeError, type ErrorReporter, type Health, type Runtime } from '@quorate/runtime';
import { HealthTracker, worstHealth } from '@quorate/runtime/internal';
import type { NodeId } from '../contract.js';
import { TransportError } from '../errors.js';
import { LinkProblems } from '../link-problems.js';
import type { Bus } from './bus.js';

/** The least silence that counts. With quick heartbeats a busy broker would otherwise be taken for a dead one. */
const MIN_SILENCE_MS = 3_000;
/** The wait doubles up to this factor, so that a broker which blocks its publishers is not flooded with connections. */
const MAX_PATIENCE = 8;

/**
 * Notices why a link over a bus does not work: the adapter knows a problem, another process has this node's name, or the
 * broker has fallen silent, so that this node's own announcements no longer come back.
 */
export class BrokerWatch {
  readonly #bus: Bus;
  readonly #report: ErrorReporter;
  readonly #health: HealthTracker;
  readonly #problems: LinkProblems<'bus' | 'name'>;
  readonly #heartbeatMs: number;
  readonly #allowedMisses: number;
  /** Counted in heartbeats, because time would blame the broker for a pause of this process. */
  #missed = 0;
  #patience = 1;
  #supersededAt: readonly NodeId[] = [];
  /** The broker's last refusal since a heartbeat came back. */
  #refusal: unknown;

  constructor(runtime: Runtime, bus: Bus, heartbeatMs: number, report: ErrorReporter) {
    this.#bus = bus;
    this.#report = report;
    this.#health = new HealthTracker(runtime);
    this.#problems = new LinkProblems(runtime, report);
    this.#heartbeatMs = heartbeatMs;
    this.#allowedMisses = Math.max(3, Math.ceil(MIN_SILENCE_MS / heartbeatMs));
  }

  /** This node has announced itself. `supersededAt` are the peers that talk to another process of its name. */
  beat(supersededAt: readonly NodeId[]): void {
    const problem = this.#bus.problem?.();
    if (problem === undefined) this.#problems.solved('bus');
    else this.#problems.failed('bus', problem, MIN_SILENCE_MS);
    this.#supersededAt = supersededAt;
    if (supersededAt.length === 0) this.#problems.solved('name');
    else this.#problems.failed('name', nameTaken(supersededAt), MIN_SILENCE_MS);
    if (this.#bus.echoes === true) this.#countMiss(problem);
  }

  #countMiss(problem: Error | undefined): void {
    if (++this.#missed <= this.#allowedMisses * this.#patience) return;
    const silentMs = (this.#missed - 1) * this.#heartbeatMs;
    const cause = this.#refusal;
    const why =
      cause === undefined
        ? this.#bus.advice
        : `check the login of this client and its rights to publish and subscribe: ${describeError(cause)}`;
    const advice = why === undefined ? '' : `; ${why}`;
    const message = `the broker has delivered none of this node's heartbeats for ${String(silentMs)} ms${advice}`;
    const error = new TransportError('BROKER_UNUSABLE', message, {
      definite: false,
      ...(cause !== undefined && { cause }),
    });
    this.#missed = 0;
    this.#patience = Math.min(MAX_PATIENCE, 2 * this.#patience);
    this.#health.failed(problem ?? error);
    if (problem === undefined) this.#report(error, 'the link cannot reach its peers, and keeps trying');
    this.#bus.reconnect?.();
  }

  refused(error: unknown): void {
    this.#refusal = error;
  }

  /** A message of this node has come back. */
  echoed(): void {
    this.#refusal = undefined;
    this.#missed = 0;
    this.#patience = 1;
    this.#health.succeeded();
  }

  health(): Health {
    return worstHealth(this.#problems.health(), this.#health.health());
  }

  whyDown(peer: NodeId): Error | undefined {
    const name = this.#supersededAt.includes(peer) ? this.#problems.of('name') : undefined;
    const { status, lastError } = this.#health.health();
    return name ?? this.#problems.of('bus') ?? (status === 'working' ? undefined : lastError);
  }
}

function nameTaken(peers: readonly NodeId[]): TransportError {
  const message = `another process has this node's name, and its sessions with ${peers.join(', ')}; give each process its own name`;
  return new TransportError('NAME_TAKEN', message, { definite: true });
}
