/** The copy with which a stream begins. */
import { abortable, deferred, describeError, onAbort } from '@quorate/runtime';
import { sqlStateOf } from '@quorate/sql';
import { type Checkpoint, encodeCheckpoint, startingAt } from '../core/pg-checkpoint.js';
import type { ParserOf, PgChange, PgRow } from '../core/pgoutput.js';
import { type PgChangeBatch, PgChangesError } from './pg-changes-contract.js';
import type { ReaderSettings } from './pg-changes-settings.js';
import { Publication } from './pg-publication.js';
import type { ReplicationSession } from './pg-replication-session.js';
import { createSlot, dropSlot, type Server, surviveFailOver } from './pg-slot.js';

const INSUFFICIENT_PRIVILEGE = '42501';
/** The rows of a first fetch, whose size is not known yet. */
const FIRST_ROWS = 32;
/** After a large page the consumer has this long to pass it on, so that the next is parsed while it waits, not before. */
const HEAD_START_MS = 5;
const LARGE_PAGE_ROWS = 1_000;
const FINISH_MS = 500;

/**
 * Copies all tables as they were at one moment, and makes a slot that begins at that moment. Returns its checkpoint.
 *
 * Until the copy is acknowledged, the log is held back by a temporary slot, which ends with its connection. So the lasting one
 * exists only if the consumer has the whole copy, and a copy that fails leaves nothing behind.
 */
export async function* copyTables(
  session: ReplicationSession,
  server: Server,
  settings: ReaderSettings,
): AsyncGenerator<PgChangeBatch, Checkpoint, undefined> {
  const { signal, runtime } = settings;
  const id = Buffer.from(runtime.randomBytes(12)).toString('hex');
  const temporary = `quorate_${id}`;
  settings.limit?.slots.add(temporary);
  await session.query('begin transaction isolation level repeatable read read only');
  const position = await createSlot(session, temporary, true);
  const publication = await Publication.read(session, settings);
  const queries = publication.queries();
  for (const { query } of queries) await session.query(`${query} limit 0`).catch(refuseUnreadable);

  const checkpoint = startingAt(server, publication.shape, position);
  let count = 0;
  const batch = (changes: readonly PgChange[], copying?: string): PgChangeBatch => ({
    changes,
    committedAtMs: undefined,
    snapshot: true,
    ...(server.slot !== 'missing' && { again: true }),
    first: count++ === 0,
    position: undefined,
    ...(settings.checkpoint && { checkpoint: encodeCheckpoint({ ...checkpoint, copying }) }),
    acknowledge: () => undefined,
  });
  for (const { table, query } of queries)
    for await (const rows of pages(session, query, settings)) {
      yield batch(
        rows.map((row) => ({ kind: 'insert', table, row })),
        `${id}.${count}`,
      );
    }
  await session.query('commit');

  const done = deferred();
  let isDone = false as boolean;
  const acknowledge = (): void => {
    isDone = true;
    done.resolve();
  };
  try {
    yield { ...batch([]), position, acknowledge };
    await abortable(done.promise, signal);
  } finally {
    // Also for a consumer that stops right after the copy.
    if (isDone) await keepSlot(session, temporary, server, settings);
  }
  return checkpoint;
}

/** The rows of a query. The server reads the next page while the consumer works on one. */
async function* pages(
  session: ReplicationSession,
  query: string,
  { maxChanges, maxBufferedBytes, types, health, runtime }: ReaderSettings,
): AsyncGenerator<PgRow[], void, undefined> {
  let bytes = 0;
  const parserOf: ParserOf = (typeOid) => {
    const parse = types?.getTypeParser(typeOid);
    return (text) => {
      bytes += text.length;
      return parse === undefined ? text : parse(text);
    };
  };
  const fetch = (rows: number): Promise<PgRow[]> => {
    bytes = 1;
    const count = Math.max(1, Math.min(maxChanges, Math.floor(rows)));
    return session.query<PgRow>(`fetch ${count} from quorate_copy`, { parserOf });
  };
  await session.query(`declare quorate_copy no scroll cursor for ${query}`);
  for (let rows = await fetch(FIRST_ROWS); rows.length > 0;) {
    health.succeeded();
    const count = (rows.length * maxBufferedBytes) / 4 / bytes;
    let next: Promise<PgRow[]> | undefined;
    const fetchNext = (): Promise<PgRow[]> => (next ??= fetch(count));
    if (rows.length < LARGE_PAGE_ROWS) void fetchNext();
    const timer = next === undefined ? runtime.setTimer(HEAD_START_MS, () => void fetchNext()) : undefined;
    try {
      yield rows;
    } finally {
      timer?.cancel();
    }
    rows = await fetchNext();
  }
  await session.query('close quorate_copy');
}

/** Turns the temporary slot into the lasting one. A reader that was told to stop gives this half a second. */
async function keepSlot(
  session: ReplicationSession,
  temporary: string,
  server: Server,
  { slot, signal, runtime }: ReaderSettings,
): Promise<void> {
  const keep = async (): Promise<void> => {
    if (server.slot !== 'missing') await dropSlot(session, slot);
    await session.query(`select pg_copy_logical_replication_slot('${temporary}', '${slot}', false)`, {
      finishing: true,
    });
    await surviveFailOver(session, slot, server);
    await dropSlot(session, temporary);
  };
  const late = deferred();
  const ignore = onAbort(signal, () => runtime.setTimer(FINISH_MS, late.resolve));
  await Promise.race([keep(), late.promise]).finally(ignore);
}

function refuseUnreadable(cause: unknown): never {
  if (sqlStateOf(cause) !== INSUFFICIENT_PRIVILEGE) throw cause;
  throw new PgChangesError(
    'TABLE_UNREADABLE',
    `the copy would lack rows: ${describeError(cause)}. The role needs \`grant select\` on the table, and ` +
      '`alter role … bypassrls` if the table has row-level security',
    { cause },
  );
}
