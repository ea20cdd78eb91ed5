/** The followed tables of the source, and every table from which a cascade can reach them. */
import { mysqlErrorNumber, quoteIdentifier } from '@quorate/sql';
import { type DeclaredKey, foreignKeysOf, hashedKeysOf } from '../binlog/definitions.js';
import type { LoggedColumn, TableName } from '../binlog/entries.js';
import { isReadableType } from '../binlog/values.js';
import { OutboxError } from '../errors.js';
import type { Column } from '../tables/columns.js';
import { mysqlColumn } from '../tables/table-layout.js';
import { keyColumns } from '../tables/table.js';
import type { SourceConnection } from './connection.js';
import type { Server } from './server.js';

/** A column of the source. */
export interface SourceColumn extends Column {
  /** Undefined if its values cannot be read from the log. */
  readonly logged: LoggedColumn | undefined;
}

/** A table of the source, as the catalog has it. */
export interface TableDefinition extends TableName {
  readonly path: string;
  /** The text of `show create table`. */
  readonly text: string;
  readonly columns: readonly SourceColumn[];
  /** The primary key, or the unique key that the server uses in its place, in the order of a key's text. */
  readonly key: readonly SourceColumn[];
  readonly foreignKeys: readonly DeclaredKey[];
  readonly hiddenColumns: number;
  readonly estimatedRows: number;
}

/** One reading of the catalog. */
export interface Catalog {
  /** The tables that were asked for, as far as they can be read. */
  readonly followed: readonly TableDefinition[];
  /** Those and their ancestors, by {@link Catalog.idOf}. An ancestor that does not exist is undefined. */
  readonly watched: ReadonlyMap<string, TableDefinition | undefined>;
  /** A text that is the same for two names if the server takes them for the same table. */
  readonly idOf: (table: TableName) => string;
  /** The reasons for which tables cannot be followed, each with its cure. */
  readonly obstacles: readonly OutboxError[];
}

type Characters = LoggedColumn['characters'];

const NO_SUCH_TABLE = [1146, 1049];
const DENIED = [1142, 1143, 1044];
const OURS = 'table_schema = ? and table_name = ?';

/** Whether a foreign key changes the rows of its table. */
export const isActing = ({ onDelete, onUpdate }: DeclaredKey): boolean =>
  onDelete !== 'none' || onUpdate !== 'none';

/** Reads the definitions of some tables of the connection's database. */
export async function readCatalog(
  connection: SourceConnection,
  { identity, foldsNames }: Server,
  names: readonly string[],
): Promise<Catalog> {
  const idOf = ({ schema, name }: TableName): string =>
    foldsNames ? `${schema}\0${name}`.toLowerCase() : `${schema}\0${name}`;
  const watched = new Map<string, TableDefinition | undefined>();
  const [followed, obstacles] = [[] as TableDefinition[], [] as OutboxError[]];
  const charsets = new Map<string, Characters | 'multibyte'>();
  const queue: (TableName & { readonly child?: string })[] = names.map((name) => ({
    schema: identity.database,
    name,
  }));
  for (const table of queue) {
    if (watched.has(idOf(table))) continue;
    watched.set(idOf(table), undefined);
    try {
      const { definition, type, engine } = await readTable(connection, table, charsets);
      watched.set(idOf(table), definition);
      for (const { parent } of definition.foreignKeys.filter(isActing))
        queue.push({ ...parent, child: table.name });
      if (table.child === undefined) {
        followed.push(definition);
        obstacles.push(...obstaclesOf(definition, type, engine));
      } else if (type === 'SYSTEM VERSIONED') obstacles.push(versionedAncestor(table, table.child));
    } catch (error) {
      const errno = mysqlErrorNumber(error) ?? 0;
      if (DENIED.includes(errno)) obstacles.push(unreadable(table, table.child));
      else if (!NO_SUCH_TABLE.includes(errno)) throw error;
      else if (table.child === undefined)
        obstacles.push(
          new OutboxError(
            'TABLE_MISSING',
            `the source has no table ${table.name}; create it, or take it out of the tables to follow`,
          ),
        );
    }
  }
  return { followed, watched, idOf, obstacles };
}

function unreadable({ schema, name }: TableName, child: string | undefined): OutboxError {
  const path = quoteIdentifier('mysql', schema, name);
  const why = child === undefined ? '' : `, whose changes cascade to ${child}`;
  return new OutboxError(
    'TABLE_UNREADABLE',
    `the source's user cannot read ${path}${why}; run grant select on ${path} to …`,
  );
}

/** The log shows a deletion from such a table as an update, which would start no search for its cascade. */
function versionedAncestor({ name }: TableName, child: string): OutboxError {
  return new OutboxError(
    'TABLE_UNSUITABLE',
    `${name} is system-versioned, so the log does not show which of its changes cascade to ${child}; ` +
      'take the actions off that foreign key, or copy the tables below it with reconcile instead',
  );
}

function obstaclesOf({ name, key, columns }: TableDefinition, type: string, engine: string): OutboxError[] {
  const unsuitable = (why: string): OutboxError[] => [new OutboxError('TABLE_UNSUITABLE', `${name} ${why}`)];
  if (type === 'VIEW') return unsuitable('is a view, whose changes are not logged; follow its tables');
  if (type !== 'BASE TABLE')
    return unsuitable(`is of the type ${type}, whose log cannot be followed; copy it with reconcile instead`);
  const obstacles =
    engine === 'InnoDB'
      ? []
      : unsuitable(`has the engine ${engine}, which has no snapshots; run \`alter table … engine = InnoDB\``);
  if (key.length === 0)
    obstacles.push(
      new OutboxError(
        'KEY_UNSUITABLE',
        `${name} has no primary key in the source; add one, or a unique key on whole columns that are not null`,
      ),
    );
  for (const column of key.filter(({ logged }) => logged === undefined))
    obstacles.push(
      new OutboxError(
        'KEY_UNSUITABLE',
        `column ${column.name} (${column.type}) in the key of ${name} cannot be read exactly from the log; ` +
          'use a key of integers, decimals, times, bytes, or text in UTF-8 or a character set of single bytes',
      ),
    );
  if (columns.some((column) => column.type.includes('mariadb-5.3')))
    obstacles.push(
      ...unsuitable('has times in an old format, which the log does not describe; run `alter table … force`'),
    );
  if (columns.some((column) => column.name === '__proto__'))
    obstacles.push(
      new OutboxError('COLUMN_MISSING', `column __proto__ of ${name} cannot be copied; rename it`),
    );
  return obstacles;
}

async function readTable(
  connection: SourceConnection,
  { schema, name }: TableName,
  charsets: Map<string, Characters | 'multibyte'>,
): Promise<{ definition: TableDefinition; type: string; engine: string }> {
  const select = async (list: string, rest: string): Promise<string[][]> =>
    (await connection.query(`select ${list} from information_schema.${rest}`, [schema, name])).map((row) =>
      row.map((value) => value ?? ''),
    );
  const path = quoteIdentifier('mysql', schema, name);
  // This waits for a migration that is logged and not yet complete, and needs the right to read all columns.
  await connection.query(`select 1 from (select * from ${path}) as t limit 0`);
  const [[type = '', engine = '', rows] = []] = await select(
    'table_type, engine, table_rows',
    `tables where ${OURS}`,
  );
  const [[, text] = []] = type === 'VIEW' ? [] : await connection.query(`show create table ${path}`);
  const found = await select(
    'column_name, column_type, extra, character_set_name, column_key',
    `columns where ${OURS} order by ordinal_position`,
  );
  // Without a primary key, the server marks the first unique key on whole columns that are not null, and logs rows by that one.
  const primary = found.flatMap(([column = '', , , , key]) => (key === 'PRI' ? [column] : []));
  const columns: SourceColumn[] = [];
  for (const [index, [columnName = '', columnType = '', extra = '', charset = '']] of found.entries()) {
    if (!charsets.has(charset)) charsets.set(charset, await readCharacters(connection, charset));
    const characters = /^(?:enum|set)\(/.test(columnType) ? undefined : charsets.get(charset);
    const logged =
      isReadableType(columnType) && characters !== 'multibyte'
        ? { index, type: columnType, ...(characters && { characters }) }
        : undefined;
    columns.push({ ...mysqlColumn(columnName, columnType, extra, text ?? ''), logged });
  }
  const definition = {
    schema,
    name,
    path,
    text: text ?? '',
    columns,
    key: keyColumns(undefined, primary).flatMap((one) => columns.filter((column) => column.name === one)),
    foreignKeys: foreignKeysOf(text ?? '', schema),
    hiddenColumns: hashedKeysOf(text ?? ''),
    estimatedRows: Number(rows),
  };
  return { definition, type, engine };
}

/** Asks the server for the character of each byte. UTF-8 and bytes need no such list. */
async function readCharacters(
  connection: SourceConnection,
  charset: string,
): Promise<Characters | 'multibyte'> {
  if (/^(?:|binary|utf8(?:mb[34])?)$/.test(charset)) return undefined;
  const [[length] = []] = await connection.query(
    'select maxlen from information_schema.character_sets where character_set_name = ?',
    [charset],
  );
  if (length !== '1') return 'multibyte';
  const list = Array.from({ length: 256 }, (_, byte) => {
    const character = `convert(x'${byte.toString(16).padStart(2, '0')}' using ${quoteIdentifier('mysql', charset)})`;
    const text = `convert(${character} using utf8mb4)`;
    return `if(hex(convert(${text} using ${quoteIdentifier('mysql', charset)})) = hex(${character}), ${text}, null)`;
  });
  const [characters = []] = await connection.query(`select ${list.join(', ')}`);
  return characters.map((one) => (one?.length === 1 ? one : undefined));
}
