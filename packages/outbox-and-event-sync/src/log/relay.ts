/** A relay that reads PostgreSQL's write-ahead log instead of a table. */
import {
  abortable,
  type Backoff,
  backoff,
  drainOption,
  errorReporter,
  functionOption,
  type Health,
  InvalidOptionError,
  linkSignals,
  sleep,
} from '@quorate/runtime';
import { HealthTracker } from '@quorate/runtime/internal';
import { databaseOption, type SqlDatabase, sqlStateOf } from '@quorate/sql';
import { pgChanges, type PgReplicationClient } from '@quorate/sql/pg-changes';
import { LeaseLostError, RelayStateError } from '../errors.js';
import { Failures } from '../failures.js';
import type { Message, Topics } from '../message.js';
import { type RelayOptions, relaySettings } from '../relay-options.js';
import type { Relay, RelayStatus } from '../relay.js';
import { Dispatcher, type LogSettings } from './dispatcher.js';
import { outboxSlotStatus, PUBLICATION, slotOption } from './slot.js';

/** Options of {@link createLogRelay}: those of a relay that do not concern tables, and these. */
export interface LogRelayOptions<T extends object = Topics> extends Omit<
  RelayOptions<T>,
  'leaseMs' | 'pollMs' | 'listener' | 'afterDead' | 'keepPublishedMs'
> {
  /** The slot, as given to `createOutboxSlot` and `createOutbox`. */
  readonly slot: string;
  /**
   * Makes a client: `() => new pg.Client({ connectionString, replication: 'database' })`. It must reach the server itself, not
   * a pooler such as PgBouncer.
   */
  readonly connect: () => PgReplicationClient;
  /**
   * Stores a message that has failed `maxAttempts` times. When this resolves, the log forgets the message and its key goes on.
   * When it throws, the message is tried again and its key waits. May be called twice for a message.
   */
  readonly deadLetter: (message: Message<T>, error: unknown) => unknown;
}

/** Another relay reads the slot. */
const OBJECT_IN_USE = '55006';

/**
 * A relay, not yet started, for the messages of `createOutbox({ slot })`. It has the guarantees of {@link Relay} while the slot
 * exists. One relay reads, and the others stand by until its connection ends.
 *
 * The log remembers one position. So after a crash or a lost connection, all messages since the oldest unfinished one come
 * again, and `attempts` and `seq` are counted anew. Messages behind a failing one of their key wait in memory; when they fill
 * `maxInFlight`, all keys wait. `start` rejects with `SLOT_MISSING` before `createOutboxSlot`.
 */
export function createLogRelay<T extends object = Topics>(options: LogRelayOptions<T>): Relay {
  const { slot, connect, deadLetter, ...common } = options;
  for (const name of ['leaseMs', 'pollMs', 'listener', 'afterDead', 'keepPublishedMs'] as const) {
    const value = (common as RelayOptions<T>)[name];
    if (value !== undefined)
      throw new InvalidOptionError(name, value, 'left out, because it concerns tables');
  }
  const settings = relaySettings<T>(common);
  return new LogRelay(databaseOption('db', options.db, 'postgres'), functionOption('connect', connect), {
    ...settings,
    failures: new Failures(settings.owner, errorReporter(settings.runtime, options), 'deadLetter'),
    slot: slotOption(slot),
    deadLetter: functionOption('deadLetter', deadLetter),
  });
}

class LogRelay<T extends object> implements Relay {
  readonly #db: SqlDatabase;
  readonly #connect: () => PgReplicationClient;
  readonly #settings: LogSettings<T>;
  readonly #stop = new AbortController();
  readonly #health: HealthTracker;
  #state: RelayStatus['state'] = 'new';
  #paused = false;
  /** Present from the first transaction of a connection to its end. */
  #dispatcher: Dispatcher<T> | undefined;
  #loop: Promise<void> | undefined;
  #closed: Promise<void> | undefined;

  constructor(db: SqlDatabase, connect: () => PgReplicationClient, settings: LogSettings<T>) {
    this.#db = db;
    this.#connect = connect;
    this.#settings = settings;
    this.#health = new HealthTracker(settings.runtime);
    this.#health.stopped();
  }

  async start({ signal }: { readonly signal?: AbortSignal } = {}): Promise<void> {
    if (this.#state !== 'new') throw new RelayStateError(this.#state);
    signal?.throwIfAborted();
    this.#state = 'running';
    try {
      await abortable(outboxSlotStatus(this.#db, this.#settings.slot), signal);
    } catch (error) {
      await this.close();
      throw error;
    }
    this.#loop = this.#run();
  }

  health(): Health {
    return this.#health.health();
  }

  wake(): void {
    this.#dispatcher?.wake();
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.wake();
  }

  status(): RelayStatus {
    return {
      state: this.#state === 'running' && this.#paused ? 'paused' : this.#state,
      owner: this.#settings.owner,
      partitions: this.#dispatcher === undefined ? [] : [0],
      inFlight: this.#dispatcher?.size ?? 0,
    };
  }

  close({ drainMs }: { readonly drainMs?: number } = {}): Promise<void> {
    return (this.#closed ??= this.#close(drainOption(drainMs)));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(drainMs: number): Promise<void> {
    this.#state = 'closing';
    await this.#dispatcher?.drain(drainMs);
    this.#stop.abort();
    await this.#loop;
    this.#health.stopped();
    this.#state = 'closed';
  }

  /** Reads the slot whenever it is free, until the relay closes. */
  async #run(): Promise<void> {
    const { runtime, slot, failures } = this.#settings;
    const { signal } = this.#stop;
    const delays = backoff(runtime, { minMs: 50, maxMs: 1_000 });
    while (this.#state === 'running') {
      try {
        // This also reports a slot that was dropped, which pgChanges would replace in silence.
        const { active } = await abortable(outboxSlotStatus(this.#db, slot), signal);
        this.#health.succeeded();
        if (!active) await this.#read(delays);
      } catch (error) {
        if (!signal.aborted && sqlStateOf(error) !== OBJECT_IN_USE) {
          this.#health.failed(error);
          failures.error('fetch', error);
        }
      }
      await sleep(runtime, delays.nextMs(), { signal, keepAlive: true }).catch(() => undefined);
    }
  }

  /** Reads for as long as one connection lasts. The next one begins anew, at the position that the server knows. */
  async #read(delays: Backoff): Promise<void> {
    const { runtime, slot, batchSize } = this.#settings;
    const lost = new AbortController();
    using ended = linkSignals(this.#stop.signal, lost.signal);
    let connected = false;
    const batches = pgChanges({
      slot,
      publication: PUBLICATION,
      snapshot: false,
      maxChanges: batchSize,
      runtime,
      signal: ended.signal,
      onError: ({ cause }) => {
        lost.abort(cause);
      },
      connect: () => {
        if (connected) throw new LeaseLostError([0]);
        connected = true;
        const client = this.#connect();
        client.on('error', (error) => {
          lost.abort(error);
        });
        return client;
      },
    });
    try {
      for await (const batch of batches) {
        delays.reset();
        this.#dispatcher ??= new Dispatcher(this.#settings, () => this.#paused || this.#state !== 'running');
        await this.#dispatcher.take(batch, ended.signal);
      }
    } finally {
      this.#dispatcher?.abandon();
      this.#dispatcher = undefined;
    }
  }
}
