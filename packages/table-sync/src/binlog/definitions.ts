/** Reads keys from the text of `show create table`, which needs no right besides SELECT. */
import { OutboxError } from '../errors.js';
import type { TableName } from './entries.js';
import { Tokens } from './tokens.js';

/** The change that a foreign key makes to a child. */
type DeclaredAction = 'cascade' | 'set null' | 'none';

/** A foreign key. */
export interface DeclaredKey {
  readonly columns: readonly string[];
  readonly parent: TableName;
  readonly parentColumns: readonly string[];
  readonly onDelete: DeclaredAction;
  readonly onUpdate: DeclaredAction;
}

/** The server writes strings in single quotes and with backslashes, whatever the `sql_mode`. */
const tokensOf = (createTable: string): Tokens =>
  new Tokens(createTable, { isMariadb: true, hasAnsiQuotes: true, hasEscapes: true });

function notUnderstood(createTable: string): OutboxError {
  const [firstLine] = createTable.split('\n', 1);
  return new OutboxError(
    'TABLE_UNSUITABLE',
    `the keys in the definition of a table were not understood: ${firstLine}`,
  );
}

/** The foreign keys of a table in the database `schema`. `set default` counts as `set null`. */
export function foreignKeysOf(createTable: string, schema: string): DeclaredKey[] {
  const tokens = tokensOf(createTable);
  const keys: DeclaredKey[] = [];
  while (tokens.seek('foreign') !== undefined) {
    const columns = tokens.accept('key') ? columnList(tokens) : undefined;
    const parent = tokens.accept('references') ? tokens.table(schema) : undefined;
    const parentColumns = columnList(tokens);
    if (columns === undefined || parent === undefined || parentColumns?.length !== columns.length)
      throw notUnderstood(createTable);
    if (tokens.accept('match')) tokens.take();
    const actions: Record<string, DeclaredAction> = {};
    while (tokens.accept('on')) {
      const [event, action] = [tokens.take().key, tokens.take().key];
      if (action === 'set' || action === 'no') tokens.take();
      actions[event] = action === 'cascade' ? action : action === 'set' ? 'set null' : 'none';
    }
    const [onDelete = 'none', onUpdate = 'none'] = [actions['delete'], actions['update']];
    keys.push({ columns, parent, parentColumns, onDelete, onUpdate });
  }
  if (tokens.peek().kind === 'broken') throw notUnderstood(createTable);
  return keys;
}

function columnList(tokens: Tokens): string[] | undefined {
  if (!tokens.accept('(')) return undefined;
  const columns: string[] = [];
  do {
    const name = tokens.name();
    if (name === undefined) return undefined;
    columns.push(name);
  } while (tokens.accept(','));
  return tokens.accept(')') ? columns : undefined;
}

/**
 * The most hidden columns that a table's keys add to its rows in the log: one for each of MariaDB's unique keys `using hash`. MySQL
 * does not log the hidden columns of its functional indexes. An `sql_mode` such as ANSI leaves `using hash` out of the text.
 */
export function hashedKeysOf(createTable: string): number {
  const tokens = tokensOf(createTable);
  let count = 0;
  while (tokens.seek('using') !== undefined) if (tokens.accept('hash')) count++;
  return count;
}
