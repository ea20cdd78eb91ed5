import {
  abortable,
  backoff,
  deferred,
  type ErrorReporter,
  errorReporter,
  type ErrorReportOptions,
  functionOption,
  integerOption,
  InvalidOptionError,
  linkSignals,
  optionNames,
  type Runtime,
  sleep,
  systemRuntime,
} from '@quorate/runtime';
import { quoteIdentifier, SqlError, sqlStateOf } from '@quorate/sql';
import { type ParserOf, type PgChange, type PgColumn, type PgRow, type PgTable } from './core/pgoutput.js';
import { catalogRows, type PgReplicationClient } from './pg-replication-client.js';
import { type Progress, ReplicationStream } from './pg-replication-stream.js';
import { SlotLimit } from './pg-slot-limit.js';

export type { PgReplicationClient } from './pg-replication-client.js';
export {
  MalformedMessageError,
  type PgChange,
  type PgColumn,
  type PgRow,
  type PgTable,
  UNCHANGED,
} from './core/pgoutput.js';

/** Options of {@link pgChanges}. */
export interface PgChangesOptions extends ErrorReportOptions {
  /**
   * Makes a client: `() => new pg.Client({ connectionString, replication: 'database' })`. It is called again after a lost
   * connection, and once more for the first copy. It must reach the server itself, not a pooler such as PgBouncer.
   */
  readonly connect: () => PgReplicationClient;
  /** The name of the consumer's replication slot, which remembers its position. Made at the first start. */
  readonly slot: string;
  /** The publication that says which tables are read: `create publication search for table product`. */
  readonly publication: string;
  /**
   * Begins with a copy of the tables, so that the consumer has every row. Without it, it begins with the next transaction.
   * @defaultValue true
   */
  readonly snapshot?: boolean;
  /**
   * Converts values as `pg` does: `pg.types`.
   * @defaultValue undefined: values are the server's text, which loses nothing
   */
  readonly types?: { getTypeParser(typeOid: number): (text: string) => unknown };
  /**
   * Changes in one batch. Larger transactions come in parts, so that they need not fit into memory.
   * @defaultValue 1_000
   */
  readonly maxChanges?: number;
  /**
   * Bytes of the server's log that the slot may hold back while this reads, also if the consumer hangs. Above it the slot is
   * dropped before the log fills the disk, and reading ends with `SLOT_LOST`; from half of it on, `onError` gets `SLOT_BEHIND`.
   * Checked every ten seconds.
   * @defaultValue undefined: only the server's own `max_slot_wal_keep_size` counts, as it does while no consumer runs
   */
  readonly maxRetainedBytes?: number;
  /** Ends the reading; the error is its reason. */
  readonly signal?: AbortSignal;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/** The changes of one committed transaction, or a part of them. */
export interface PgChangeBatch {
  readonly changes: readonly PgChange[];
  /**
   * The end of the transaction or copy in the server's log, in bytes; undefined while more parts of it follow, which are not
   * to be relied on before the last one. It grows with every transaction, until the server is replaced by a standby. Keep it
   * beside your data, to recognise what comes again.
   */
  readonly position: bigint | undefined;
  /** By the server's clock; undefined in a copy. */
  readonly committedAtMs: number | undefined;
  /** A copy of the tables, made of inserts. It replaces everything that the consumer had. */
  readonly snapshot: boolean;
  /** Begins a transaction or copy. Parts of one that was interrupted come again, from this one on. */
  readonly first: boolean;
  /**
   * Says that this batch and all before it are done: they need not come again, and the server may delete its log. Nothing
   * else says so.
   */
  acknowledge(): void;
}

/**
 * Changes cannot be read until somebody does what the message says. Codes: `WAL_LEVEL_TOO_LOW`, `PUBLICATION_MISSING`,
 * `SLOT_LOST` (the server has deleted log that the consumer needed; a new copy is the way on), `SLOT_UNSUITABLE`.
 */
export class PgChangesError extends SqlError {
  static override readonly brand: string = '@quorate/sql#PgChangesError';
}

const OPTIONS = {
  connect: true,
  slot: true,
  publication: true,
  snapshot: true,
  types: true,
  maxChanges: true,
  maxRetainedBytes: true,
  signal: true,
  runtime: true,
  onError: true,
  logger: true,
} as const;
const SLOT_NAME = /^[a-z0-9_]{1,63}$/;
const RECONNECT = { minMs: 50, maxMs: 10_000 };

/**
 * Reads the committed changes of tables from PostgreSQL's logical replication, in the order of their commits: first a copy of
 * the tables, then every transaction since, without a gap.
 *
 * Each transaction comes at least once. It comes again after a lost connection or a crash of either side, unless it was
 * acknowledged; a crash of the server can also forget acknowledgements of the last moments. A lost connection is replaced,
 * and reported to `onError`. Of several processes that read the same slot, one reads and the others wait for its end.
 *
 * A slot keeps the server's log until the consumer has acknowledged it, also while the consumer is away. Set
 * `max_slot_wal_keep_size` on the server, or at least `maxRetainedBytes`, or the log can fill its disk; beyond that the slot
 * is lost, which is an error here.
 * From PostgreSQL 17 on, the slot survives a fail-over to standbys with `sync_replication_slots`.
 *
 * @throws PgChangesError
 */
export function pgChanges(options: PgChangesOptions): AsyncGenerator<PgChangeBatch, void, undefined> {
  optionNames('options', options, OPTIONS);
  functionOption('connect', options.connect);
  if (typeof options.slot !== 'string' || !SLOT_NAME.test(options.slot))
    throw new InvalidOptionError(
      'slot',
      options.slot,
      'made of a to z, 0 to 9 and _, of at most 63 characters',
    );
  quoteIdentifier('postgres', options.publication);
  integerOption('maxChanges', options.maxChanges ?? 1_000, { min: 1 });
  if (options.maxRetainedBytes !== undefined)
    integerOption('maxRetainedBytes', options.maxRetainedBytes, { min: 1 });
  return read(options);
}

async function* read(options: PgChangesOptions): AsyncGenerator<PgChangeBatch, void, undefined> {
  const { slot, maxRetainedBytes, connect, signal, runtime = systemRuntime } = options;
  const report = errorReporter(runtime, options);
  if (maxRetainedBytes === undefined) {
    yield* readSlot(options, runtime, report);
    return;
  }
  const limit = new SlotLimit(maxRetainedBytes, connect, runtime, report);
  limit.slots.add(slot);
  using either = linkSignals(signal, limit.exceeded);
  try {
    yield* readSlot({ ...options, signal: either.signal }, runtime, report, limit);
  } catch (error) {
    throw limit.exceeded.aborted ? lostSlot(slot, String(limit.exceeded.reason)) : error;
  } finally {
    await limit.stop();
  }
}

async function* readSlot(
  options: PgChangesOptions,
  runtime: Runtime,
  report: ErrorReporter,
  limit?: SlotLimit,
): AsyncGenerator<PgChangeBatch, void, undefined> {
  const { slot, signal } = options;
  const pauses = backoff(runtime, RECONNECT);
  const progress: Progress = { delivered: 0n, acknowledged: 0n };
  let timeline: string | undefined;
  for (;;) {
    signal?.throwIfAborted();
    const client = options.connect();
    try {
      await connect(client, signal);
      const server = await checkServer(client, options);
      // After a fail-over, the new server uses positions again that the old one had.
      if (timeline !== undefined && timeline !== server.timeline)
        progress.delivered = progress.acknowledged = 0n;
      if (!server.hasSlot) {
        if (timeline !== undefined) throw lostSlot(slot, 'it was dropped');
        if (options.snapshot !== false) yield* copyTables(client, options, runtime, server.version, limit);
        else {
          await client.query(createSlot(slot));
          await surviveFailOver(client, slot, server.version);
        }
      }
      ({ timeline } = server);
      for await (const batch of follow(client, options, runtime, progress, server.version)) {
        pauses.reset();
        yield batch;
      }
    } catch (error) {
      if (signal?.aborted === true || !isInterruption(error)) throw error;
      report(error, `reading the changes of slot ${slot} was interrupted`);
    } finally {
      await client.end().catch(() => undefined);
    }
    await sleep(runtime, pauses.nextMs(), { signal });
  }
}

/** Versions of the server, as in `server_version_num`. */
const MESSAGES_SINCE = 140_000;
const FAILOVER_SINCE = 170_000;

async function connect(client: PgReplicationClient, signal: AbortSignal | undefined): Promise<void> {
  const { replication } = client as { readonly replication?: unknown };
  if (replication !== 'database') {
    throw new InvalidOptionError(
      'connect',
      replication,
      `a function that makes a client of pg with replication: 'database'`,
    );
  }
  // A lost connection also fails the query under way.
  client.on('error', () => undefined);
  await abortable(client.connect(), signal);
}

interface ServerState {
  readonly version: number;
  /** Changes when a standby takes over. */
  readonly timeline: string;
  readonly hasSlot: boolean;
}

async function checkServer(
  client: PgReplicationClient,
  { slot, publication }: PgChangesOptions,
): Promise<ServerState> {
  const settings = await catalogRows(
    client,
    `select current_setting('wal_level') as wal_level, current_setting('server_version_num')::int as version,
       exists (select from pg_publication where pubname = ${literal(publication)}) as published`,
  );
  const [server] = settings as { wal_level: string; version: number; published: boolean }[];
  if (server === undefined)
    throw new PgChangesError('SERVER_UNKNOWN', 'the server does not tell its settings');
  if (server.wal_level !== 'logical') {
    throw new PgChangesError(
      'WAL_LEVEL_TOO_LOW',
      `the server's wal_level is ${server.wal_level}, and changes need "logical": run ` +
        `\`alter system set wal_level = 'logical'\` and restart the server (in Amazon RDS set rds.logical_replication = 1)`,
    );
  }
  if (!server.published) {
    throw new PgChangesError(
      'PUBLICATION_MISSING',
      `there is no publication ${publication}: run \`create publication ${quoteIdentifier('postgres', publication)} ` +
        'for table …` with the tables to read',
    );
  }
  const slots = await catalogRows(
    client,
    `select *, database = current_database() as here from pg_replication_slots where slot_name = ${literal(slot)}`,
  );
  const [found] = slots as {
    plugin: string | null;
    here: boolean | null;
    wal_status?: string | null;
    two_phase?: boolean;
  }[];
  if (found?.wal_status === 'lost') throw lostSlot(slot, 'it held back more than max_slot_wal_keep_size');
  if (
    found !== undefined &&
    (found.plugin !== 'pgoutput' || found.here !== true || found.two_phase === true)
  ) {
    throw new PgChangesError(
      'SLOT_UNSUITABLE',
      `slot ${slot} belongs to another plugin or database, or has two_phase; take another name`,
    );
  }
  const identity = await client.query('IDENTIFY_SYSTEM');
  const [{ systemid, timeline } = {}] = identity.rows as { systemid?: string; timeline?: number }[];
  return {
    version: server.version,
    timeline: `${String(systemid)}/${String(timeline)}`,
    hasSlot: found !== undefined,
  };
}

function lostSlot(slot: string, why: string): PgChangesError {
  return new PgChangesError(
    'SLOT_LOST',
    `changes after the last acknowledged one are gone with slot ${slot}: ${why}. Run ` +
      `\`select pg_drop_replication_slot('${slot}')\` if it is still there, and read again: that begins with a new copy`,
  );
}

/** The old syntax, which every version understands. */
function createSlot(slot: string, kind: '' | ' TEMPORARY' = ''): string {
  const snapshot = kind === '' ? 'NOEXPORT_SNAPSHOT' : 'EXPORT_SNAPSHOT';
  return `CREATE_REPLICATION_SLOT ${slot}${kind} LOGICAL pgoutput ${snapshot}`;
}

/**
 * Copies all tables as they were at one moment, and makes a slot that begins at that moment.
 *
 * Until the copy is acknowledged, the log is held back by a temporary slot, which ends with its connection. So the lasting one
 * exists only if the consumer has the whole copy, and a copy that fails leaves nothing behind.
 */
async function* copyTables(
  client: PgReplicationClient,
  options: PgChangesOptions,
  runtime: Runtime,
  version: number,
  limit: SlotLimit | undefined,
): AsyncGenerator<PgChangeBatch, void, undefined> {
  const { slot, signal } = options;
  const temporary = `quorate_${Buffer.from(runtime.randomBytes(12)).toString('hex')}`;
  limit?.slots.add(temporary);
  const created = await client.query(createSlot(temporary, ' TEMPORARY'));
  const [{ snapshot_name = '', consistent_point = '0/0' } = {}] = created.rows as {
    snapshot_name?: string;
    consistent_point?: string;
  }[];
  const batch = {
    committedAtMs: undefined,
    snapshot: true,
    position: undefined,
    acknowledge: () => undefined,
  };
  let first = true;
  const reader = options.connect();
  try {
    await connect(reader, signal);
    await reader.query('begin transaction isolation level repeatable read read only');
    await reader.query(`set transaction snapshot ${literal(snapshot_name)}`);
    for (const { table, query } of await publishedTables(reader, options.publication)) {
      await reader.query(`declare quorate_copy no scroll cursor for ${query}`);
      for (;;) {
        signal?.throwIfAborted();
        const fetch = {
          text: `fetch ${String(options.maxChanges ?? 1_000)} from quorate_copy`,
          types: typesOf(options),
        };
        const { rows } = await reader.query(fetch as never);
        if (rows.length === 0) break;
        const changes = (rows as PgRow[]).map((row): PgChange => ({ kind: 'insert', table, row }));
        yield { ...batch, changes, first };
        first = false;
      }
      await reader.query('close quorate_copy');
    }
  } finally {
    await reader.end().catch(() => undefined);
  }
  const done = deferred();
  let isDone = false as boolean;
  const acknowledge = (): void => {
    isDone = true;
    done.resolve();
  };
  try {
    yield { ...batch, changes: [], first, position: positionOf(consistent_point), acknowledge };
    await abortable(done.promise, signal);
  } finally {
    // Also for a consumer that stops right after the copy.
    if (isDone) {
      await client.query(`select pg_copy_logical_replication_slot('${temporary}', '${slot}', false)`);
      await client.query(`DROP_REPLICATION_SLOT ${temporary}`);
      await surviveFailOver(client, slot, version);
    }
  }
}

/** Lets standbys keep a copy of the slot, where the server can. */
async function surviveFailOver(client: PgReplicationClient, slot: string, version: number): Promise<void> {
  if (version >= FAILOVER_SINCE) await client.query(`ALTER_REPLICATION_SLOT ${slot} (FAILOVER true)`);
}

function typesOf({ types }: PgChangesOptions): { getTypeParser: ParserOf } {
  return { getTypeParser: (typeOid) => types?.getTypeParser(typeOid) ?? ((text) => text) };
}

/** The tables of a publication with their columns, and the query that reads each as the publication has it. */
async function publishedTables(
  reader: PgReplicationClient,
  publication: string,
): Promise<{ readonly table: PgTable; readonly query: string }[]> {
  const tables = await catalogRows(
    reader,
    `select * from pg_publication_tables where pubname = ${literal(publication)} order by schemaname, tablename`,
  );
  const published = tables as {
    schemaname: string;
    tablename: string;
    /** From PostgreSQL 15 on, as the next. */
    attnames?: readonly string[] | null;
    rowfilter?: string | null;
  }[];
  const described: { table: PgTable; query: string }[] = [];
  for (const { schemaname: schema, tablename: name, attnames, rowfilter } of published) {
    const path = quoteIdentifier('postgres', schema, name);
    const rows = await catalogRows(
      reader,
      `select a.attname as name, a.atttypid::int8::text as type, c.relkind = 'p' as partitioned,
         c.relreplident = 'f' or exists (select from pg_index i where i.indrelid = c.oid and a.attnum = any(i.indkey)
           and (i.indisreplident or (c.relreplident = 'd' and i.indisprimary))) as key
       from pg_class c join pg_attribute a on a.attrelid = c.oid
       where c.oid = ${literal(path)}::regclass and a.attnum > 0 and not a.attisdropped and a.attgenerated = ''
       order by a.attnum`,
    );
    const attributes = (rows as { name: string; type: string; key: boolean; partitioned: boolean }[]).filter(
      (attribute) => attnames?.includes(attribute.name) ?? true,
    );
    const columns = attributes.map((attribute): PgColumn => ({
      name: attribute.name,
      typeOid: Number(attribute.type),
      key: attribute.key,
    }));
    const only = attributes[0]?.partitioned === true ? '' : 'only ';
    const list = columns.map((column) => quoteIdentifier('postgres', column.name)).join(', ');
    const where = typeof rowfilter === 'string' ? ` where ${rowfilter}` : '';
    described.push({ table: { schema, name, columns }, query: `select ${list} from ${only}${path}${where}` });
  }
  return described;
}

/** Streams the transactions after the last acknowledged one. */
async function* follow(
  client: PgReplicationClient,
  options: PgChangesOptions,
  runtime: Runtime,
  progress: Progress,
  version: number,
): AsyncGenerator<PgChangeBatch, void, undefined> {
  const { slot, publication, signal, types, maxChanges = 1_000 } = options;
  const names = literal(quoteIdentifier('postgres', publication));
  const messages = version >= MESSAGES_SINCE ? `, messages 'true'` : '';
  const stream = new ReplicationStream(
    // From the slot's own position: one that the consumer remembers can skip changes after a fail-over.
    `START_REPLICATION SLOT ${slot} LOGICAL 0/0 (proto_version '1', publication_names ${names}${messages})`,
    progress,
    maxChanges,
    runtime,
    types === undefined ? undefined : (typeOid) => types.getTypeParser(typeOid),
  );
  // pg takes an object with a method `submit` as a query of one's own.
  void client.query(stream as never);
  try {
    for (;;) {
      const part = await abortable(stream.next(), signal);
      if (part === undefined) return;
      const { position } = part;
      if (position !== undefined) progress.delivered = position;
      yield {
        ...part,
        snapshot: false,
        acknowledge() {
          if (position === undefined || position <= progress.acknowledged) return;
          progress.acknowledged = position;
          stream.acknowledged();
        },
      };
    }
  } finally {
    await stream.close();
  }
}

/**
 * Whether reading can be tried again as it is: the connection was lost, the server restarts, or another process still reads
 * the slot.
 */
export function isInterruption(error: unknown): boolean {
  const state = sqlStateOf(error);
  if (state !== undefined) return /^(?:08|53|57)/.test(state) || state === '55006';
  if (error instanceof SqlError || error instanceof InvalidOptionError) return false;
  const { code, message } = error as { readonly code?: unknown; readonly message?: unknown };
  return (typeof code === 'string' && /^E[A-Z]+$/.test(code)) || /connection|timeout/i.test(String(message));
}

/** A position as PostgreSQL writes it, such as `16/B374D848`. */
function positionOf(text: string): bigint {
  const [high = '', low = ''] = text.split('/');
  return (BigInt(`0x${high}`) << 32n) | BigInt(`0x${low}`);
}

/** A text in a statement. The replication protocol binds no values. */
function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}
