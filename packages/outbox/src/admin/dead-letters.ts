import { identifierOption, integerOption, InvalidOptionError } from '@quorate/runtime';
import { reportUnknownOptions, wakeSleepers } from '@quorate/runtime/internal';
import type { Dialect, SqlConnection, SqlDatabase } from '@quorate/sql';
import { connectionOption, ours, withSchema } from '@quorate/sql/internal';
import { DIALECTS, runPlain, textOf } from '../database/plain-sql.js';
import { sql } from '../sql.gen.js';
import type { EventDatabase } from '../database/event-database.js';
import { hasStores, storesOf } from '../store-contracts/event-stores.js';
import { KEY_LEASE_REASON } from '../store-contracts/key-leases.js';
import { type DeadMessage, ERASED } from '../store-contracts/admin-types.js';
import { deleteDedupeKey } from '../publish/dedupe-keys.js';

/** Options of {@link listDead}. */
export interface ListDeadOptions {
  /** @defaultValue all topics */
  readonly topic?: string;
  /** Begins after this message, the last of the page before. */
  readonly after?: Pick<DeadMessage, 'partition' | 'seq'> & { readonly id?: string };
  /** @defaultValue 100 */
  readonly limit?: number;
}

type Text = string | Uint8Array;

interface DeadColumns {
  readonly partition: number | string;
  readonly seq: number | string;
  readonly id: Text;
  readonly topic: Text;
  readonly key: Text;
  readonly payload: string;
  readonly headers: string;
  readonly attempts: number | string;
  readonly reason: string;
  readonly created_at: number | string;
  readonly died_at: number | string;
}

/** A page of the dead messages, in the order of their places. */
export async function listDead(
  connection: SqlConnection<Dialect> | EventDatabase,
  options: ListDeadOptions = {},
): Promise<DeadMessage[]> {
  reportUnknownOptions('listDead', options, ['topic', 'after', 'limit']);
  const { after } = options;
  const topic = options.topic === undefined ? undefined : identifierOption('topic', options.topic);
  const partition = after === undefined ? -1 : integerOption('after.partition', after.partition);
  // Without an id, the page begins after every message of that number.
  const seq =
    after === undefined ? 0 : integerOption('after.seq', after.seq) + (after.id === undefined ? 1 : 0);
  const id = after?.id === undefined ? '' : identifierOption('after.id', after.id);
  const limit = integerOption('limit', options.limit ?? 100, { min: 1, max: 10_000 });
  if (hasStores(connection)) return storesOf(connection).admin.listDead(topic, { partition, seq, id }, limit);
  const { dialect } = connectionOption('connection', connection, ...DIALECTS);
  // MySQL and SQLite each find the place in the index only with their own form.
  const [behind, place] =
    dialect === 'mysql'
      ? [
          '(`partition` > ? or (`partition` = ? and (seq > ? or (seq = ? and id > ?))))',
          [partition, partition, seq, seq, id],
        ]
      : ['(`partition`, seq, id) > (?, ?, ?)', [partition, seq, id]];
  const { rows } = await withSchema('outboxSchema', () =>
    dialect === 'postgres'
      ? ours(connection).query<DeadColumns>(sql['list-dead.postgres'], [
          topic ?? null,
          partition,
          seq,
          id,
          limit,
        ])
      : runPlain<DeadColumns>(
          ours(connection),
          sql['list-dead.plain'].replace('{behind}', behind).replace('{limit}', String(limit)),
          [topic ?? '', topic ?? '', ...place],
        ),
  );
  return rows.map((row) => ({
    id: textOf(row.id),
    topic: textOf(row.topic),
    key: textOf(row.key),
    payload: JSON.parse(row.payload) as unknown,
    headers: JSON.parse(row.headers) as Record<string, string>,
    attempts: Number(row.attempts),
    reason: row.reason,
    createdAt: Number(row.created_at),
    diedAt: Number(row.died_at),
    partition: Number(row.partition),
    seq: Number(row.seq),
  }));
}

/**
 * Puts dead messages back to the places that they had, with all their attempts before them, and lets their keys go
 * on: under `afterDead: 'block-key'` the order of a key is kept. Returns how many there were; unknown ids and erased
 * messages are ignored, so that doing it twice does no harm.
 */
export async function redrive(
  connection: SqlConnection<Dialect> | EventDatabase,
  ids: readonly string[],
): Promise<number> {
  return putBack(connection, ids).finally(wakeSleepers);
}

async function putBack(
  connection: SqlConnection<Dialect> | EventDatabase,
  ids: readonly string[],
): Promise<number> {
  if (hasStores(connection)) return storesOf(connection).admin.redrive(idsOption(ids));
  const { dialect } = connectionOption('connection', connection, ...DIALECTS);
  const wanted = idsOption(ids);
  if (dialect === 'postgres')
    return (await withSchema('outboxSchema', () => ours(connection).query(sql['redrive.postgres'], [wanted])))
      .rows.length;
  const revive = async (tx: SqlConnection<Dialect>, place: Place): Promise<void> => {
    await runPlain(tx, sql['redrive.plain'], place);
  };
  return takeDead(connection, wanted, revive, `and reason <> '${ERASED}'`);
}

/** Deletes dead messages for good and lets their keys go on without them. Returns how many there were. */
export async function discardDead(
  connection: SqlConnection<Dialect> | EventDatabase,
  ids: readonly string[],
): Promise<number> {
  return discard(connection, ids).finally(wakeSleepers);
}

async function discard(
  connection: SqlConnection<Dialect> | EventDatabase,
  ids: readonly string[],
): Promise<number> {
  if (hasStores(connection)) return storesOf(connection).admin.discardDead(idsOption(ids));
  const { dialect } = connectionOption('connection', connection, ...DIALECTS);
  const wanted = idsOption(ids);
  if (dialect !== 'postgres') return takeDead(connection, wanted, (tx, _place, dead) => forget(tx, dead));
  const { rows } = await withSchema('outboxSchema', () =>
    ours(connection).query<DeadColumns>(sql['discard.postgres'], [wanted]),
  );
  for (const dead of rows) await forget(ours(connection), dead);
  return rows.length;
}

function forget(connection: SqlConnection<Dialect>, { topic, id, headers }: DeadColumns): Promise<void> {
  return deleteDedupeKey(connection, textOf(topic), textOf(id), headers);
}

type Place = readonly [partition: number, seq: number, id: string];

/** Removes dead messages and lets their keys go on, after `each` has had them. Returns how many there were. */
async function takeDead(
  connection: SqlConnection<Dialect>,
  ids: readonly string[],
  each: (tx: SqlConnection<Dialect>, place: Place, dead: DeadColumns) => Promise<void>,
  condition = '',
): Promise<number> {
  let taken = 0;
  for (const id of new Set(ids))
    await atomically(ours(connection), async (tx) => {
      const { rows } = await withSchema('outboxSchema', () =>
        runPlain<DeadColumns>(
          tx,
          `select \`partition\`, seq, id, topic, \`key\`, headers from outbox_dead where id = ? ${condition} order by \`partition\`, seq {lock}`,
          [id],
        ),
      );
      for (const dead of rows) {
        const { partition, seq, topic, key } = dead;
        const place: Place = [Number(partition), Number(seq), id];
        await each(tx, place, dead);
        await runPlain(tx, 'delete from outbox_dead where `partition` = ? and seq = ? and id = ?', place);
        await runPlain(
          tx,
          'delete from outbox_key_block where `partition` = ? and topic = ? and `key` = ? and reason not like ?',
          [partition, topic, key, `${KEY_LEASE_REASON}%`],
        );
        taken++;
      }
    });
  return taken;
}

/** Runs `work` in a transaction, unless the connection is in one. */
function atomically(
  connection: SqlConnection<Dialect> | SqlDatabase<Dialect>,
  work: (tx: SqlConnection<Dialect>) => Promise<void>,
): Promise<void> {
  return 'transaction' in connection ? connection.transaction(work) : work(connection);
}

function idsOption(ids: readonly string[]): readonly string[] {
  if (!Array.isArray(ids)) throw new InvalidOptionError('ids', ids, 'an array of message ids');
  return ids.map((id, index) => identifierOption(`ids[${String(index)}]`, id));
}
