/** Refuses tables of the toolkit that are not those which the caller means. PostgreSQL only. */
import type { Dialect, SqlConnection } from '../contract.js';
import { type AppliedMigration, MigrationError } from '../core/migrations.js';
import { checksumIn, type PreparedSet } from './migration-set.js';

const CREATED_TABLE = /^create table (?:if not exists )?(\w+)/m;

/**
 * Refuses notes that the search path finds behind its first schema, unless that schema has the set's tables. They are another
 * application's, or the path has changed: new tables would hide the old ones, so only the caller can decide.
 */
export async function checkSearchPath(db: SqlConnection<Dialect>, set: PreparedSet): Promise<void> {
  const [, table = ''] = CREATED_TABLE.exec(set.migrations[0]?.statements.join('\n') ?? '') ?? [];
  const { rows } = await db.query<{ found: string; first: string }>(
    `select n.nspname::text as found, current_schema()::text as first
    from pg_class c join pg_namespace n on n.oid = c.relnamespace
    where c.oid = to_regclass('quorate_migration') and n.nspname <> current_schema()
      and to_regclass(quote_ident(current_schema()) || '.' || quote_ident($1)) is null`,
    [table],
  );
  if (rows[0] === undefined) return;
  const [found, first] = [JSON.stringify(rows[0].found), JSON.stringify(rows[0].first)];
  throw new MigrationError(
    'MIGRATION_ELSEWHERE',
    `the search path begins with ${first}, but finds the toolkit's tables in ${found}, where they may be another application's. ` +
      `For tables of your own, give the database the option { schema: ${first} }; ` +
      `to share those, run migrate(db, { ...set, schema: ${found} })`,
  );
}

/** Refuses tables that were made for the search path where the option `schema` is set, and the other way round. */
export function checkSameWay(
  set: PreparedSet,
  note: AppliedMigration,
  quorateSchema: string | undefined,
  first: string | undefined,
): void {
  const wanted = set.migrations.find(({ id }) => id === note.id)?.checksum;
  if (wanted === undefined) return;
  if (quorateSchema !== undefined && checksumIn(quorateSchema, note.checksum) === wanted) {
    throw new MigrationError(
      'MIGRATION_ELSEWHERE',
      `the tables of ${set.name} in "${quorateSchema}" were made without the option schema, and work only through the ` +
        'search path: leave the option out, or choose another schema',
    );
  }
  if (first !== undefined && checksumIn(first, wanted) === note.checksum) {
    throw new MigrationError(
      'MIGRATION_ELSEWHERE',
      `the tables of ${set.name} in "${first}" were made with the option schema: use inSchema(db, "${first}")`,
    );
  }
}
