// The connection under a JetStream client. Its calls only time out or say "closed connection", so the cause is read here.
import { BrokerError } from '@quorate/brokers';
import { describeError, type ErrorReporter, type Health, type Runtime } from '@quorate/runtime';
import { HealthTracker } from '@quorate/runtime/internal';
import type { JetStream } from './client.js';

/** The client has this as `nc`. A wrapper of the client may lack it. */
interface NatsConnection {
  isClosed?(): boolean;
  /** Resolves with the last error if the client has given up, and with nothing if its owner has closed it. */
  closed?(): Promise<unknown>;
  readonly protocol?: { readonly connected?: boolean };
}

const SILENT =
  'the client replaces a silent connection after three times its pingInterval, so set that to a few seconds; calls also ' +
  'time out while the server refuses its login, which connection.status() shows, and while JetStream is off or has no leader';
const DISCONNECTED = `the client is not connected to NATS, and keeps trying; ${SILENT}`;
const CLOSED =
  'the NATS connection is closed for good, so the broker cannot recover. Connect with maxReconnectAttempts: -1 and ' +
  'ignoreAuthErrorAbort: true, and close the broker before its connection';

/** Explains the failures of a client, and reports once that it has given up. */
export class ConnectionWatch {
  readonly #connection: NatsConnection | undefined;
  readonly #health: HealthTracker;

  constructor(client: JetStream, runtime: Runtime, report: ErrorReporter) {
    this.#connection = (client as { nc?: NatsConnection }).nc;
    this.#health = new HealthTracker(runtime, {
      // The publishes and subscriptions that fail stall the broker.
      stalledAfterMs: Infinity,
      report: (error) => {
        report(error, 'the client of NATS has given up');
      },
    });
    void this.#connection?.closed?.().then((cause) => {
      if (cause === undefined) return;
      this.#health.lacks('connection', new BrokerError('BROKER_UNAVAILABLE', CLOSED, { cause }));
    });
  }

  /** Why a call has failed just now, and what to do. */
  advice(): string {
    if (this.#connection?.isClosed?.() === true) return CLOSED;
    return this.#connection?.protocol?.connected === false ? DISCONNECTED : SILENT;
  }

  /** The same health, with advice for a connection that is down, and for the client's bare "timeout". */
  explain(health: Health): Health {
    const [advice, cause] = [this.advice(), health.lastError];
    if (health.status === 'working' || cause === undefined) return health;
    if (advice === SILENT && cause.name !== 'TimeoutError') return health;
    const lastError = new BrokerError('BROKER_UNAVAILABLE', `${describeError(cause)}; ${advice}`, { cause });
    return { ...health, lastError };
  }

  health(): Health {
    return this.#health.health();
  }

  close(): void {
    this.#health.stopped();
  }
}
