/** A set of migrations, made ready for one dialect and one schema. */
import { hash } from 'node:crypto';
import { InvalidOptionError } from '@quorate/runtime';
import type { Dialect } from '../contract.js';
import { quoteIdentifier } from '../core/identifier.js';
import {
  checkSetName,
  type Migration,
  MigrationError,
  type PreparedMigration,
  prepareMigrations,
} from '../core/migrations.js';
import { qualify } from '../core/own-names.js';
import { sql } from '../sql.gen.js';

/** A schema that grows by migrations. Packages export theirs, such as `tccSagaSchema`. */
export interface MigrationSet {
  /** Tells the schemas of one database apart, such as `quorate_outbox`. Names that begin with `quorate_` are the toolkit's. */
  readonly name: string;
  /** In order. */
  readonly migrations: readonly Migration[];
  /**
   * The PostgreSQL schema to work in. Made when it is not there; statements find it first, then `public`. In
   * MySQL a schema is a database: connect to the one you mean. Tables of the toolkit that are made this way are found
   * by the search path alone: prefer `inSchema` for them.
   * @defaultValue the first of the connection's search path
   */
  readonly schema?: string;
}

/** The result of {@link prepareSet}. */
export interface PreparedSet {
  readonly name: string;
  /** Whether the set is one of the toolkit. */
  readonly isOurs: boolean;
  readonly migrations: readonly PreparedMigration[];
  /** The PostgreSQL schema that has to exist, quoted. */
  readonly schema: string | undefined;
  /** The search path of the statements; undefined for that of the connection. */
  readonly searchPath: string | undefined;
  /** The table of what ran, as it is written in a statement. */
  readonly table: string;
  /** The statement that makes that table. */
  readonly createTable: string;
}

/** Checks a set. `quorateSchema` moves the toolkit's sets and the table of what ran, and no statement of the user. */
export function prepareSet(
  dialect: Dialect,
  { name, migrations, schema: first }: MigrationSet,
  quorateSchema: string | undefined,
): PreparedSet {
  const isOurs = checkSetName(name).startsWith('quorate_');
  if (first !== undefined && dialect !== 'postgres') {
    throw new MigrationError(
      'MIGRATION_UNSUPPORTED',
      `schema ${JSON.stringify(first)}: only PostgreSQL has schemas in a database; connect to the one you mean, or use inSchema`,
    );
  }
  if (isOurs && first !== undefined && quorateSchema !== undefined && first !== quorateSchema)
    throw new InvalidOptionError('schema', first, `left out: the database has the schema "${quorateSchema}"`);
  const prepared = prepareMigrations(dialect, name, migrations);
  const schema = dialect === 'postgres' ? (first ?? quorateSchema) : undefined;
  const table =
    schema === undefined
      ? qualify(dialect, quorateSchema, 'quorate_migration')
      : quoteIdentifier(dialect, schema, 'quorate_migration');
  return {
    name,
    isOurs,
    migrations:
      isOurs && quorateSchema !== undefined
        ? prepared.map((one) => moved(dialect, quorateSchema, one))
        : prepared,
    schema: schema === undefined ? undefined : quoteIdentifier(dialect, schema),
    // Ours need nothing of `public`, and must not find another application's functions there.
    searchPath:
      first === undefined ? undefined : `${quoteIdentifier(dialect, first)}${isOurs ? '' : ', public'}`,
    table,
    createTable: sql[`migration-table.${dialect}`].replace(/\{table\}|quorate_migration/, () => table),
  };
}

/** The checksum has the schema in it: the result differs from that of the same migration under a search path. */
function moved(dialect: Dialect, schema: string, migration: PreparedMigration): PreparedMigration {
  return {
    ...migration,
    statements: migration.statements.map((statement) => qualify(dialect, schema, statement)),
    checksum: checksumIn(schema, migration.checksum),
    earlier: [],
  };
}

/** The checksum that is noted for a migration that was moved into `schema`. */
export function checksumIn(schema: string, checksum: string): string {
  return hash('sha256', `${schema}.${checksum}`);
}
