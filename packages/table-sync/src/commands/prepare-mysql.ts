/** `sync --prepare` for a source in MySQL or MariaDB. It changes nothing. */
import { OutboxError, type ValueOptions } from '@quorate/table-sync';
import { errorCode } from '@quorate/runtime';
import { mysqlErrorNumber, quoteIdentifier, type SqlDatabase } from '@quorate/sql';
import { readPosition, relationOf } from '../mysql/position.js';
import { describeTypes } from '../mysql/table-graph.js';
import { tablePath } from '../tables/table-layout.js';
import { Table } from '../tables/table.js';
import { type Followed, foreignKeyObstacles } from '../targets/copy-foreign-keys.js';
import { isOwnName } from '../targets/own-tables.js';
import {
  collationsFor,
  columnDefinition,
  type CopyServer,
  createTable,
  isTooFine,
  type MysqlColumn,
  OWN_TYPES,
} from './mysql-ddl.js';
import { type Inspection, inspectSource } from './mysql-source.js';
import { valueNotes, withNullDates } from './prepare-values.js';
import {
  type CopyNames,
  crossedKeyObstacles,
  indexNotes,
  obstaclesOf,
  ownNameNote,
  type Preparation,
  readCopy,
  storedPosition,
  temporaryObstacles,
} from './prepare.js';

/** Every table of PostgreSQL has these columns already. */
const SYSTEM_COLUMNS = ['tableoid', 'xmin', 'cmin', 'xmax', 'cmax', 'ctid'];
/** A statement that cannot be parsed, and an unknown character set, collation or type. */
const UNKNOWN_NAME = [1064, 1115, 1253, 1273, 4161, 4162];
const ACCESS_DENIED = 1044;

/** Compares the copy with the named tables. */
export async function prepareMysqlCopy(
  connect: () => unknown,
  original: SqlDatabase,
  copy: SqlDatabase,
  { name, tables: names = [] }: CopyNames,
  cleaning: ValueOptions = {},
): Promise<Preparation> {
  const source = await inspectSource(connect, names);
  const server = await inspectCopy(copy, source);
  const position = await storedPosition(copy, name);
  const obstacles = [...source.obstacles, ...positionObstacles(position, source)].map(
    ({ message }) => message,
  );
  const [statements, notes] = [[] as string[], [...source.notes]];
  const [followed, added] = [[] as Followed[], [] as { table: string; column: MysqlColumn }[]];
  for (const { definition, columns } of source.tables) {
    const { name: table } = definition;
    const [naming, described] = [{ table, only: true }, describeTypes(definition)];
    const unfit =
      copy.dialect === 'postgres' ? nameObstacles(table, columns) : keyObstacles(server, table, columns);
    obstacles.push(...unfit);
    if (unfit.length > 0) continue;
    if (await copy.transaction((tx) => isOwnName(tx, copy, naming))) {
      notes.push(ownNameNote(table));
      continue;
    }
    const path = tablePath(copy.dialect, table, undefined);
    const existing = await readCopy(copy, naming, described.key);
    if (existing instanceof Table) {
      const has = (column: string): boolean => existing.layout.columns.some((one) => one.name === column);
      for (const column of columns.filter((one) => !has(one.name))) {
        added.push({ table, column });
        statements.push(
          `alter table ${path} add ${columnDefinition(server, { ...column, isRequired: false })}`,
        );
      }
      const present = { ...described, columns: described.columns.filter(has), generated: [] };
      obstacles.push(...(await obstaclesOf(copy, existing, present, position === undefined)));
      obstacles.push(...(await crossedKeyObstacles(original, undefined, existing, described)));
      notes.push(...(await indexNotes(copy, existing)));
      followed.push({ table: existing, source: described });
    } else if (existing.code === 'TABLE_MISSING') {
      added.push(...columns.map((column) => ({ table, column })));
      statements.push(createTable(server, path, withNullDates(columns, cleaning)));
    } else obstacles.push(existing.message);
  }
  if (followed.length > 0)
    for (const { message } of await copy.transaction((tx) => foreignKeyObstacles(tx, followed)))
      obstacles.push(message);
  obstacles.push(
    ...(await (copy.dialect === 'postgres' ? temporaryObstacles : mysqlTemporaryObstacles)(copy)),
  );
  notes.push(...valueNotes(copy.dialect, added, followed, cleaning));
  return { statements, obstacles, ...(notes.length > 0 && { notes }) };
}

function positionObstacles(position: string | undefined, { server }: Inspection): Error[] {
  try {
    if (position !== undefined) relationOf(readPosition(position), server.identity);
    return [];
  } catch (error) {
    if (error instanceof OutboxError) return [error];
    throw error;
  }
}

function keyObstacles(server: CopyServer, table: string, columns: readonly MysqlColumn[]): string[] {
  return columns
    .filter((column) => column.inKey !== undefined && isTooFine(server, column))
    .map(
      ({ name }) =>
        `column ${name} in the key of ${table} has more than the 30 decimal places of MySQL: copy it to MariaDB or PostgreSQL`,
    );
}

/** The names that MySQL allows and PostgreSQL does not. */
function nameObstacles(table: string, columns: readonly MysqlColumn[]): string[] {
  const isTooLong = (name: string): boolean => {
    try {
      quoteIdentifier('postgres', name);
      return false;
    } catch (error) {
      if (errorCode(error) === 'INVALID_IDENTIFIER') return true;
      throw error;
    }
  };
  const tooLong = 'has a name of more than the 63 bytes that PostgreSQL keeps';
  const cure = 'rename it in the source, or follow the table in code with `copyOf`';
  return [
    ...(isTooLong(table) ? [`table ${table} ${tooLong}: ${cure}`] : []),
    ...columns.flatMap(({ name }) => {
      const why = SYSTEM_COLUMNS.includes(name)
        ? 'has the name of a system column of PostgreSQL'
        : isTooLong(name) && tooLong;
      return why === false
        ? []
        : `column ${name} of ${table} ${why}: rename it in the source, or leave it out in code with \`copyOf\``;
    }),
  ];
}

/** Asks a copy in MySQL or MariaDB for the collations and types that the source's columns need. */
async function inspectCopy(copy: SqlDatabase, { server, tables }: Inspection): Promise<CopyServer> {
  if (copy.dialect === 'postgres') return { dialect: 'postgres' };
  const [facts = {}] = (
    await copy.query('select version() as version, @@explicit_defaults_for_timestamp as explicit')
  ).rows;
  const isMariadb = /mariadb/i.test(String(facts['version']));
  const isLikeSource = isMariadb === server.isMariadb;
  const probes = new Map<string, string>();
  for (const column of tables.flatMap(({ columns }) => columns)) {
    if (OWN_TYPES.has(column.type)) probes.set(column.type, `cast(null as ${column.type})`);
    for (const name of collationsFor(column, isLikeSource)) {
      const [charset = ''] = name.split('_');
      probes.set(
        name,
        `convert('' using ${quoteIdentifier('mysql', charset)}) collate ${quoteIdentifier('mysql', name)}`,
      );
    }
  }
  const known = new Set<string>();
  for (const [name, value] of probes)
    try {
      await copy.query(`select ${value} is null`);
      known.add(name);
    } catch (error) {
      if (!UNKNOWN_NAME.includes(mysqlErrorNumber(error) ?? 0)) throw error;
    }
  return { dialect: 'mysql', isMariadb, isLikeSource, stampsUpdates: Number(facts['explicit']) === 0, known };
}

function mysqlTemporaryObstacles(copy: SqlDatabase): Promise<string[]> {
  return copy.session(async (session) => {
    try {
      await session.query('create temporary table sync_probe (id int primary key)');
    } catch (error) {
      if (mysqlErrorNumber(error) !== ACCESS_DENIED) throw error;
      return [
        "the copy's user cannot create the temporary tables of a reload: run `grant create temporary tables on …`",
      ];
    }
    await session.query('drop temporary table sync_probe');
    return [];
  });
}
