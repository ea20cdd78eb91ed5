/** Migrations and grants as text, for a team's own tool. */
import { booleanOption, identifierOption, integerOption, optionNames } from '@quorate/runtime';
import type { Dialect } from '../contract.js';
import { quoteIdentifier } from '../core/identifier.js';
import { MigrationError, type PreparedMigration } from '../core/migrations.js';
import { schemaOption } from '../core/own-names.js';
import { keptRights } from './kept-rights.js';
import { type MigrationSet, type PreparedSet, prepareSet } from './migration-set.js';

/** Options of {@link printMigrations}. */
export interface PrintMigrationsOptions {
  /**
   * The id of the first migration to print, for a database that has those before it.
   * @defaultValue the first
   */
  readonly from?: number | undefined;
  /**
   * False leaves `begin` and `commit` out, for a tool that runs its files in a transaction of its own.
   * @defaultValue true
   */
  readonly transaction?: boolean | undefined;
  /**
   * Puts Drizzle's mark `--> statement-breakpoint` between statements, which its migrator needs on MySQL, SQLite and PGlite.
   * @defaultValue false
   */
  readonly breakpoints?: boolean | undefined;
  /** The schema of the toolkit's tables, as for `inSchema`. */
  readonly schema?: string | undefined;
}

/**
 * The statements that `migrate` would run on an empty database, for those who run their own. Run them all,
 * or from the first that did not run; `migrate` then finds nothing to do. Stop at the first error
 * (`psql -v ON_ERROR_STOP=1`): in PostgreSQL a migration that ran already fails before it changes anything.
 *
 * The text is empty when `from` is past the last migration.
 */
export function printMigrations(
  dialect: Dialect,
  migrationSet: MigrationSet,
  options: PrintMigrationsOptions = {},
): string {
  optionNames('options', options, { from: true, transaction: true, breakpoints: true, schema: true });
  const from = integerOption('from', options.from ?? 1, { min: 1 });
  const hasTransaction = booleanOption('transaction', options.transaction ?? true);
  const mark = booleanOption('breakpoints', options.breakpoints ?? false) ? '--> statement-breakpoint\n' : '';
  const set = prepareSet(dialect, migrationSet, schemaOption(options.schema));
  const wanted = set.migrations.filter(({ id }) => id >= from);
  if (wanted.length === 0 && from > 1) return '';
  const script = (statements: readonly string[]): string => statements.map((one) => `${one};\n`).join(mark);
  const blocks = wanted.map(
    (one) =>
      `-- ${set.name} ${String(one.id)}: ${one.title}\n${script(statementsOf(dialect, set, one, hasTransaction))}`,
  );
  return [...prologue(set).map((statement) => script([statement])), ...blocks].join(`${mark}\n`);
}

function prologue({ schema, createTable }: PreparedSet): string[] {
  return [
    ...(schema === undefined ? [] : [`create schema if not exists ${schema}`]),
    createTable.replace(/^create table (?!if)/, 'create table if not exists '),
  ];
}

function statementsOf(
  dialect: Dialect,
  set: PreparedSet,
  { id, title, checksum, statements, transaction }: PreparedMigration,
  hasTransaction: boolean,
): string[] {
  const { name, table, searchPath } = set;
  const { before, after } = keptRights(dialect, set, id);
  const note =
    `insert into ${table} (name, id, title, checksum, done, applied_at)\n` +
    `  values ('${name}', ${String(id)}, '${title}', '${checksum}', ${String(statements.length)}, current_timestamp)`;
  // A migration with nothing to do in SQLite says `select 1`, but Prisma refuses a statement that returns rows.
  const changes = [...before, ...statements, ...after].filter(
    (one) => dialect !== 'sqlite' || one !== 'select 1',
  );
  // DDL ends a transaction in MySQL, and some of PostgreSQL's refuses to run in one.
  const isAtomic = dialect !== 'mysql' && transaction;
  if (isAtomic && hasTransaction) {
    const path = searchPath === undefined ? [] : [`set local search_path to ${searchPath}`];
    return ['begin', ...path, note, ...changes, 'commit'];
  }
  const body = isAtomic ? [note, ...changes] : [...changes, note];
  if (searchPath === undefined) return body;
  // The files that follow in the tool's session get their path back.
  return [
    `select set_config('quorate.search_path', current_setting('search_path'), false)`,
    `set search_path to ${searchPath}`,
    ...body,
    `select set_config('search_path', current_setting('quorate.search_path'), false)`,
  ];
}

/** Options of {@link printGrants}. */
export interface PrintGrantsOptions {
  /** The role of the service. In MySQL and MariaDB also `user@host`. */
  readonly role: string;
  /** The schema of the toolkit's tables, as for `inSchema`. */
  readonly schema?: string | undefined;
}

const DEFINITION =
  /^(create|drop)\s+(?:or\s+replace\s+|unlogged\s+)?(table|sequence|function|procedure)\s+(?:if\s+(?:not\s+)?exists\s+)?((?:"\w+"\.)?\w+)/gim;

/**
 * The grants that a role needs to use the toolkit's `sets` without owning them: rows, sequences and routines, and no DDL. With
 * them `migrate` can see that there is nothing to do. The owner runs them after each migration, before processes of the new
 * release start. Processes of the earlier release need no new grants.
 *
 * @throws MigrationError `MIGRATION_UNSUPPORTED` for SQLite, which has no roles
 */
export function printGrants(
  dialect: Dialect,
  sets: readonly MigrationSet[],
  options: PrintGrantsOptions,
): string {
  optionNames('options', options, { role: true, schema: true });
  const role = roleName(dialect, identifierOption('role', options.role));
  const grants = sets.flatMap((one) =>
    grantsOf(dialect, prepareSet(dialect, one, schemaOption(options.schema)), role),
  );
  return [...new Set(grants)].map((grant) => `${grant};\n`).join('');
}

function roleName(dialect: Dialect, role: string): string {
  if (dialect === 'sqlite')
    throw new MigrationError('MIGRATION_UNSUPPORTED', 'SQLite has no roles: the file’s permissions decide');
  const at = dialect === 'mysql' ? role.lastIndexOf('@') : -1;
  if (at < 0) return quoteIdentifier(dialect, role);
  return `${quoteIdentifier(dialect, role.slice(0, at))}@${quoteIdentifier(dialect, role.slice(at + 1))}`;
}

function grantsOf(dialect: Dialect, set: PreparedSet, role: string): string[] {
  const kinds = new Map<string, string>();
  const script = set.migrations.flatMap(({ statements }) => statements).join(';\n');
  for (const [, verb = '', kind = '', name = ''] of script.matchAll(DEFINITION)) {
    const path = set.searchPath === undefined || name.includes('.') ? name : `${String(set.schema)}.${name}`;
    if (verb.toLowerCase() === 'create' || kind.toLowerCase() === 'function')
      kinds.set(path, kind.toLowerCase());
    else kinds.delete(path);
  }
  const named = (...wanted: string[]): string[] =>
    [...kinds].filter(([, kind]) => wanted.includes(kind)).map(([name]) => name);
  const tables = named('table');
  return [
    ...(set.schema === undefined ? [] : [`grant usage on schema ${set.schema} to ${role}`]),
    `grant select on ${set.table} to ${role}`,
    ...tables.map((table) => `grant select, insert, update, delete on ${table} to ${role}`),
    ...named('sequence').map((sequence) => `grant usage, select, update on sequence ${sequence} to ${role}`),
    ...(dialect === 'postgres' && tables.length > 0
      ? [catalogGrants(tables, named('function', 'procedure'), role)]
      : []),
  ];
}

/** Only the catalog knows the sequences of identity columns, and every signature of a routine. */
function catalogGrants(tables: readonly string[], routines: readonly string[], role: string): string {
  const list = (names: readonly string[]): string => names.map(literal).join(', ');
  const bare = routines.map((name) => name.slice(name.lastIndexOf('.') + 1));
  return `do ${dollarQuoted(`
declare
  tables regclass[] := array[${list(tables)}];
  target text;
begin
  for target in
    select 'usage, select, update on sequence ' || c.oid::regclass from pg_depend d join pg_class c on c.oid = d.objid
    where d.classid = 'pg_class'::regclass and c.relkind = 'S' and d.refobjid = any (tables)
    union all
    select 'execute on routine ' || oid::regprocedure from pg_proc
    where proname = any (array[${list(bare)}]::name[]) and pronamespace = (select relnamespace from pg_class where oid = tables[1])
  loop
    execute 'grant ' || target || ' to ' || ${literal(role)};
  end loop;
end
`)}`;
}

function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}

function dollarQuoted(body: string): string {
  let tag = '$$';
  while (body.includes(tag)) tag = `$_${tag.slice(1)}`;
  return `${tag}${body}${tag}`;
}
