// The user's MongoDB database, as every part of this package uses it.
import {
  abortable,
  booleanOption,
  InvalidOptionError,
  numberOption,
  optionNames,
  QuorateError,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import { keepBsonValues, shareIdentity, withDeadline } from '@quorate/runtime/internal';
import type { Binary, ClientSession, Collection, CollectionOptions, Db, DbOptions, Document } from 'mongodb';
import {
  checkTopology,
  type CollectionSet,
  createCollections,
  isCurrent,
  type SetVersion,
  VERSIONS,
} from './collections.js';
import { type MongoTransactionOptions, runTransaction } from './transaction.js';

/** Options of `mongoDatabase`. */
export interface MongoDatabaseOptions {
  /**
   * The deadline of each of the toolkit's own statements, in milliseconds, where a part has no `timeoutMs` of its own.
   * @defaultValue 10000
   */
  readonly timeoutMs?: number | undefined;
  /**
   * Shards the toolkit's collections when they are set up. The client must be connected to a `mongos`.
   * @defaultValue false
   */
  readonly sharded?: boolean | undefined;
  /** @defaultValue the system's clock and randomness */
  readonly runtime?: Runtime | undefined;
}

/** The limits of one statement. */
export interface StatementLimits {
  readonly session?: ClientSession | undefined;
  readonly signal?: AbortSignal | undefined;
  readonly timeoutMs?: number | undefined;
}

/** The options that make the driver keep {@link StatementLimits}. */
export interface DriverOptions {
  readonly signal: AbortSignal;
  readonly maxTimeMS: number;
  readonly session?: ClientSession;
}

/** The settings that the toolkit's statements rely on, whatever the client's defaults are. */
const FIXED = {
  readConcern: { level: 'majority' },
  writeConcern: { w: 'majority' },
  readPreference: 'primary',
  raw: false,
  useBigInt64: false,
  promoteLongs: true,
  promoteValues: true,
  promoteBuffers: false,
  ignoreUndefined: false,
  bsonRegExp: false,
  serializeFunctions: false,
  fieldsAsRaw: {},
} as const satisfies CollectionOptions;

const DEFAULT_TIMEOUT_MS = 10_000;
/** Writers of one document cannot queue, so the last of many needs much longer than a statement. */
const CONFLICTS_MS = 120_000;
/** The longest delay of a timer, and the highest `maxTimeMS`. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;
/** Building an index or sharding a collection takes longer than a statement. */
const SET_UP_TIMEOUT_MS = 60_000;

/** The inside of a database that a user passed as the argument `name`. */
export function handleOf(database: { readonly dialect: 'mongodb' }, name = 'db'): Handle {
  if (!(database instanceof Handle)) {
    throw new InvalidOptionError(name, database, 'the result of mongoDatabase(client.db(name))');
  }
  return database;
}

/** The inside of a `MongoDatabase`, which only this package uses. */
export class Handle {
  static {
    shareIdentity(this, 'mongodb#Handle');
  }

  readonly dialect = 'mongodb';
  readonly db: Db;
  readonly runtime: Runtime;
  readonly timeoutMs: number;
  readonly sharded: boolean;
  /** The same database with the toolkit's settings. */
  readonly own: Db;
  readonly #setUps = new Map<string, Promise<void>>();
  readonly #ready = new Set<string>();

  constructor(db: Db, options: MongoDatabaseOptions) {
    optionNames('mongoDatabase', options, { timeoutMs: true, sharded: true, runtime: true });
    this.db = db;
    this.runtime = options.runtime ?? systemRuntime;
    this.timeoutMs = numberOption('timeoutMs', options.timeoutMs ?? DEFAULT_TIMEOUT_MS, { min: 1 });
    this.sharded = booleanOption('sharded', options.sharded ?? false);
    this.own = db.client.db(db.databaseName, FIXED as DbOptions);
    keepBsonValues();
  }

  /** One of the toolkit's collections. Give each new document its `_id`: the client may have a `pkFactory`. */
  collection<T extends Document>(name: string): Collection<T> {
    return this.own.collection<T>(name, FIXED);
  }

  /**
   * Runs a statement with a deadline, on our clock and on the server's. `work` passes its argument to the driver, which
   * closes the statement's connection at the deadline. A write that was given up may still take effect.
   */
  run<T>(
    what: string,
    work: (options: DriverOptions) => Promise<T>,
    limits: StatementLimits = {},
  ): Promise<T> {
    const { session, signal, timeoutMs = this.timeoutMs } = limits;
    const maxTimeMS = Math.min(Math.ceil(timeoutMs), MAX_TIMEOUT_MS);
    return withDeadline(this.runtime, { timeoutMs, what, signal }, (bounded) =>
      work({ signal: bounded, maxTimeMS, ...(session !== undefined && { session }) }),
    );
  }

  /** Like {@link Handle.run}, once the collections of `set` exist. The wait for them counts against the deadline. */
  runIn<T>(
    set: CollectionSet,
    what: string,
    work: (options: DriverOptions) => Promise<T>,
    limits?: StatementLimits,
  ): Promise<T> {
    if (this.#ready.has(set.name)) return this.run(what, work, limits);
    return this.run(what, (options) => this.ready(set, options.signal).then(() => work(options)), limits);
  }

  /** Sets a part up at its first use, and again after a failure. `signal` ends only this wait. */
  async ready(set: CollectionSet, signal?: AbortSignal): Promise<void> {
    if (this.#ready.has(set.name)) return;
    const setUp = this.#setUps.get(set.name) ?? this.setUp(set).finally(() => this.#setUps.delete(set.name));
    this.#setUps.set(set.name, setUp);
    await abortable(setUp, signal);
  }

  transaction<T>(
    work: (session: ClientSession) => Promise<T>,
    options: MongoTransactionOptions = {},
  ): Promise<T> {
    const timeoutMs = Math.min(options.timeoutMs ?? this.timeoutMs, MAX_TIMEOUT_MS);
    const conflictsMs = options.timeoutMs ?? Math.max(timeoutMs, CONFLICTS_MS);
    return runTransaction(this.db.client, this.runtime, work, { ...options, timeoutMs, conflictsMs });
  }

  /** Checks that a user passed a session of this client with an open transaction to the function `caller`. */
  sessionOf(given: unknown, caller: string): ClientSession {
    const session = Object(given) as Partial<ClientSession> & { readonly client?: unknown };
    if (typeof session.inTransaction !== 'function' || !session.inTransaction()) {
      throw new QuorateError(
        'NOT_IN_TRANSACTION',
        `${caller} needs a session with an open transaction; call it inside session.withTransaction() or Mongoose's ` +
          'connection.transaction(), and pass that session',
      );
    }
    if (session.client !== undefined && session.client !== this.db.client) {
      throw new QuorateError(
        'MONGODB_OTHER_CLIENT',
        `${caller} got a session of another MongoClient; start the session on the client that mongoDatabase() was given`,
      );
    }
    return given as ClientSession;
  }

  /** The primary's clock, in milliseconds since 1970. */
  async serverTime(limits?: StatementLimits): Promise<number> {
    return ((await this.#hello(limits))['localTime'] as Date).getTime();
  }

  /** Checks the server, and creates the collections of a part unless they exist. With `migrate: false` it only checks. */
  async setUp(
    set: CollectionSet,
    options: Omit<StatementLimits, 'session'> & { readonly migrate?: boolean | undefined } = {},
  ): Promise<void> {
    const { migrate = true, signal, timeoutMs } = options;
    const { sharded } = this;
    const what = `setting up the collections of ${set.name}`;
    const versions = this.collection<SetVersion>(VERSIONS);
    checkTopology(await this.#hello({ signal, timeoutMs }), sharded);
    const stored = await this.run(what, (o) => versions.findOne({ _id: set.name }, o), { signal, timeoutMs });
    const needsWork = !isCurrent(set, stored, sharded);
    if (needsWork && !migrate) {
      throw new QuorateError(
        'SCHEMA_OUTDATED',
        `the collections of ${set.name} are missing or outdated in ${this.db.databaseName}; start once without migrate: false`,
      );
    }
    const limits = { signal, timeoutMs: Math.max(timeoutMs ?? this.timeoutMs, SET_UP_TIMEOUT_MS) };
    if (needsWork)
      await createCollections(
        { db: this.own, versions, sharded, run: (work) => this.run(what, work, limits) },
        set,
      );
    if (this.#ready.size === 0) await this.#learnClasses({ signal, timeoutMs });
    this.#ready.add(set.name);
  }

  /** Reads one value of each of MongoDB's own types, so that stored values are decoded to the classes of this client's driver. */
  async #learnClasses(limits: StatementLimits): Promise<void> {
    const samples = [
      { $toObjectId: '0'.repeat(24) },
      { $toDecimal: 0 },
      { $toLong: '9007199254740993' },
      new Uint8Array(16),
    ];
    const pipeline = [{ $limit: 1 }, { $project: { samples } }];
    const found = await this.run(
      'reading sample values',
      (o) => this.collection(VERSIONS).aggregate<{ samples: object[] }>(pipeline, o).toArray(),
      limits,
    );
    const values = found[0]?.samples ?? [];
    const Bytes = values.at(-1)?.constructor as typeof Binary | undefined;
    keepBsonValues(
      Bytes === undefined ? [] : [...values, new Bytes(new Uint8Array(16), Bytes.SUBTYPE_UUID).toUUID()],
    );
  }

  #hello(limits: StatementLimits | undefined): Promise<Document> {
    return this.run(
      'asking MongoDB for its role',
      ({ signal }) => this.own.command({ hello: 1 }, { signal }),
      limits,
    );
  }
}
