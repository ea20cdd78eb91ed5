import { ReplicatedLogError } from '@quorate/replicated-log';
import { createKvClient, type KvClient, type KvItem } from '@quorate/replicated-log/kv';
import { type Health, identifierOption, systemRuntime } from '@quorate/runtime';
import { HealthTracker } from '@quorate/runtime/internal';
import type {
  CallOptions,
  Codec,
  ConsensusOptions,
  ReadLevel,
  ReadResult,
  Replicated,
  WriteOptions,
  WriteResult,
} from './contract.js';
import { ReplicationError, type ReplicationErrorCode } from './errors.js';

const DEFAULT_TIMEOUT_MS = 5_000;
/**
 * A deletion is written as this single byte, so that it has its own version to wait for; a value begins with the other
 * byte. The deletion marker expires after an hour of the log's own time.
 */
const DELETED = Uint8Array.of(0);
const VALUE = Uint8Array.of(1);
const TOMBSTONE_MS = 3_600_000;

/** Keys and values over a replicated log: every write is one entry, in the same order on all nodes. */
export class ConsensusReplica<T> implements Replicated<T> {
  readonly #kv: KvClient;
  readonly #health = new HealthTracker(systemRuntime);
  #closed = false;

  constructor(
    private readonly log: ConsensusOptions<T>['log'],
    private readonly codec: Codec<T>,
  ) {
    this.#kv = createKvClient(log);
  }

  write(key: string, value: T, options: WriteOptions = {}): Promise<WriteResult> {
    return this.#put(key, Buffer.concat([VALUE, this.codec.encode(value)]), undefined, options);
  }

  delete(key: string, options: WriteOptions = {}): Promise<WriteResult> {
    return this.#put(key, DELETED, TOMBSTONE_MS, options);
  }

  async read(
    key: string,
    options: CallOptions & { readonly level?: ReadLevel } = {},
  ): Promise<ReadResult<T>> {
    const { level = 'eventual' } = options;
    const item = await this.#call(key, options, (call) =>
      this.#kv.get(key, { ...call, level: levelOf(level) }),
    );
    const value = valueOf(item);
    const version = item?.version ?? 0;
    // The key may be older than the token, which must go on covering the other keys.
    const token = String(Math.max(version, typeof level === 'object' ? indexOf(level.atLeast) : 0));
    return {
      value: value === undefined ? undefined : this.codec.decode(value),
      version: value === undefined ? null : String(version),
      token,
    };
  }

  health(): Health {
    const { stopped, id } = this.log;
    if (this.#closed || stopped.aborted) this.#health.stopped(stopped.reason);
    else if (this.log.status().leader !== undefined) this.#health.succeeded();
    else this.#health.failed(new ReplicationError('NO_PRIMARY', `${id} knows no leader`));
    return this.#health.health();
  }

  /** Ends the calls through this object. The log stays open: close it yourself. */
  close(): Promise<void> {
    this.#closed = true;
    return Promise.resolve();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #put(
    key: string,
    value: Uint8Array,
    ttlMs: number | undefined,
    options: WriteOptions,
  ): Promise<WriteResult> {
    const { ack, ifVersion } = options;
    if (ack !== undefined && ack !== 'sync') {
      throw new ReplicationError(
        'UNSUPPORTED',
        `the mode consensus acknowledges when a majority has a write, never ${ack}`,
      );
    }
    const { applied, version } = await this.#call(key, options, async (call) => {
      const expected =
        ifVersion === undefined ? {} : { ifVersion: await this.#expected(key, ifVersion, call) };
      return this.#kv.put(key, value, { ...call, ...expected, ...(ttlMs !== undefined && { ttlMs }) });
    });
    if (!applied) throw conflict(key);
    return { token: String(version), version: String(version), degraded: false };
  }

  /** The version that the log must find. A deleted key has one too, although users do not see it. */
  async #expected(key: string, ifVersion: string | null, call: CallOptions): Promise<number> {
    if (ifVersion !== null) return indexOf(ifVersion);
    const item = await this.#kv.get(key, call);
    if (valueOf(item) !== undefined) throw conflict(key);
    return item?.version ?? 0;
  }

  async #call<R>(key: string, options: CallOptions, work: (call: CallOptions) => Promise<R>): Promise<R> {
    identifierOption('key', key);
    if (this.#closed) throw new ReplicationError('CLOSED', 'this replica is closed');
    const { timeoutMs = DEFAULT_TIMEOUT_MS, signal } = options;
    try {
      return await work({ timeoutMs, ...(signal !== undefined && { signal }) });
    } catch (error) {
      if (!(error instanceof ReplicatedLogError)) throw error;
      throw new ReplicationError(codeOf(error), error.message, { cause: error });
    }
  }
}

function codeOf({ code, definite }: ReplicatedLogError): ReplicationErrorCode {
  if (!definite) return 'UNKNOWN_OUTCOME';
  if (code === 'CLOSED') return 'CLOSED';
  if (code === 'QUEUE_FULL') return 'OVERLOADED';
  return code === 'TOO_LARGE' || code === 'MESSAGE_TOO_LARGE' ? 'TOO_LARGE' : 'NO_PRIMARY';
}

function levelOf(level: ReadLevel): 'stale' | 'linearizable' | { readonly atLeast: number } {
  if (typeof level === 'object') return { atLeast: indexOf(level.atLeast) };
  return level === 'newest' ? 'linearizable' : 'stale';
}

function indexOf(token: string): number {
  if (/^\d{1,15}$/.test(token)) return Number(token);
  throw new ReplicationError(
    'INVALID_TOKEN',
    `${JSON.stringify(token)} is not a token of the mode consensus: expected a number`,
  );
}

function valueOf(item: KvItem | undefined): Uint8Array | undefined {
  return item?.value[0] === VALUE[0] ? item?.value.subarray(1) : undefined;
}

function conflict(key: string): ReplicationError {
  return new ReplicationError('VERSION_CONFLICT', `${JSON.stringify(key)} was written since; read it again`);
}
