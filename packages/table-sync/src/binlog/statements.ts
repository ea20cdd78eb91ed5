/** Finds out which tables a logged statement may have changed. A statement that is not understood may have changed all. */
import { isAscii, isUtf8 } from 'node:buffer';
import type { LogEntry, TableName } from './entries.js';
import { type Syntax, Tokens } from './tokens.js';

/** A statement with the settings of its session. */
export interface LoggedStatement extends Syntax {
  readonly text: Buffer;
  /** The default database, or an empty string. */
  readonly schema: string;
  /** Whether the client's character set is known to be UTF-8. */
  readonly isUtf8: boolean;
}

/** The entry for a statement. Undefined if it changes neither the rows nor the definition of any table. */
export type Effect = Extract<LogEntry, { kind: 'migration' | 'unreadable' }> | undefined;

/** The entry for a write that is logged without its rows. */
export const WRITE: Effect & object = {
  kind: 'unreadable',
  reason: 'a statement was logged instead of its rows',
};
const UNKNOWN: Effect = { kind: 'unreadable', reason: 'a logged statement was not understood' };
const FOREIGN: Effect = { kind: 'unreadable', reason: 'a logged statement is neither ASCII nor UTF-8' };

/** Only a write is longer, and its text might not fit into a string. */
const MAX_TEXT_BYTES = 2 ** 26;

/** The words after `create`, `alter` or `drop` that begin something without rows. The last four begin a view or a stored program. */
const WITHOUT_ROWS = (
  'user role view trigger procedure function package event library server tablespace undo logfile instance resource ' +
  'algorithm definer sql aggregate'
).split(' ');

/** The words before a bracket that call no stored function. */
const BUILT_IN = new Set(
  (
    'values value in and or not where now current_timestamp utc_timestamp sysdate unix_timestamp ' +
    'concat if ifnull coalesce name_const'
  ).split(' '),
);

/** Classifies a statement other than those that begin and end a transaction. */
export function classify(statement: LoggedStatement): Effect {
  const { text, schema } = statement;
  if (text.length > MAX_TEXT_BYTES) return WRITE;
  if (!isAscii(text) && !(statement.isUtf8 && isUtf8(text))) return FOREIGN;
  const sql = text.toString();
  const tokens = new Tokens(sql, statement);
  while (tokens.accept('set')) {
    if (tokens.accept('password', 'default')) return undefined;
    if (!tokens.accept('statement')) return UNKNOWN;
    // The log has the `sql_mode` that the statement sets, and not the one under which it was parsed.
    if (/sql_mode/i.test(sql) && /["\\]/.test(sql)) return UNKNOWN;
    tokens.seek('for');
    if (!tokens.hasMore()) return UNKNOWN;
  }
  const effect = effectOf(tokens, schema);
  return tokens.peek().kind === 'broken' ? UNKNOWN : effect;
}

function effectOf(tokens: Tokens, schema: string): Effect {
  const first = tokens.take();
  if (first.kind === 'end') return undefined;
  switch (first.key) {
    case 'analyze':
      // MariaDB's `analyze update …` runs the update.
      return tokens.accept('table', 'tables', 'local', 'no_write_to_binlog') ? undefined : WRITE;
    case 'flush':
    case 'grant':
    case 'revoke':
    case 'savepoint':
    case 'release':
    case 'rollback':
      return undefined;
    case 'create':
      return create(tokens, schema);
    case 'alter':
      return alter(tokens, schema);
    case 'drop':
      return drop(tokens, schema);
    case 'rename':
      return rename(tokens, schema);
    case 'truncate':
      tokens.accept('table');
      return migration([tokens.table(schema)]);
    case 'optimize':
    case 'repair':
      tokens.accept('local', 'no_write_to_binlog');
      if (tokens.accept('view')) return undefined;
      return tokens.accept('table', 'tables') ? migration(list(tokens, schema)) : UNKNOWN;
    case 'insert':
    case 'replace':
    case 'update':
    case 'delete':
      return writesOnlyMysql(first.key, tokens, schema) ? undefined : WRITE;
    case 'load':
    case 'select':
    case 'with':
    case 'do':
    case 'call':
      return WRITE;
    default:
      return UNKNOWN;
  }
}

function migration(tables: readonly (TableName | undefined)[]): Effect {
  const known = tables.filter((table) => table !== undefined);
  return known.length === tables.length ? { kind: 'migration', tables: known, schemas: [] } : UNKNOWN;
}

function wholeSchema(tokens: Tokens): Effect {
  skipCondition(tokens);
  const name = tokens.name();
  return name === undefined ? UNKNOWN : { kind: 'migration', tables: [], schemas: [name] };
}

/** Takes `if exists` or `if not exists`, and says whether one came. */
function skipCondition(tokens: Tokens): boolean {
  return tokens.accept('if') && tokens.seek('exists') !== undefined;
}

function list(tokens: Tokens, schema: string): (TableName | undefined)[] {
  const tables = [tokens.table(schema)];
  while (tokens.accept(',')) tables.push(tokens.table(schema));
  return tables;
}

function indexedTable(tokens: Tokens, schema: string): Effect {
  tokens.seek('on');
  return migration([tokens.table(schema)]);
}

function create(tokens: Tokens, schema: string): Effect {
  const replaces = tokens.accept('or') && tokens.accept('replace');
  const isTemporary = tokens.accept('temporary');
  // A sequence of MariaDB is a table, and can replace one.
  if (tokens.accept('table', 'sequence')) {
    const onlyIfMissing = skipCondition(tokens);
    const table = tokens.table(schema);
    // With rows, the server logs the definition alone. A logged query may have called a function that writes.
    if (tokens.seek('select') !== undefined) return WRITE;
    const effect = isTemporary ? undefined : migration([table]);
    return onlyIfMissing && effect?.kind === 'migration' ? { ...effect, onlyIfMissing } : effect;
  }
  if (tokens.accept('database', 'schema')) return replaces ? wholeSchema(tokens) : undefined;
  tokens.accept('unique', 'fulltext', 'spatial', 'vector');
  if (tokens.accept('index')) return indexedTable(tokens, schema);
  return tokens.accept('reference', ...WITHOUT_ROWS) ? undefined : UNKNOWN;
}

function alter(tokens: Tokens, schema: string): Effect {
  while (tokens.accept('online', 'ignore'));
  if (!tokens.accept('table', 'sequence'))
    return tokens.accept('database', 'schema', ...WITHOUT_ROWS) ? undefined : UNKNOWN;
  skipCondition(tokens);
  const tables = [tokens.table(schema)];
  // Both words are reserved. `table` comes in `exchange partition`, `convert partition` and `convert table`.
  for (let word; (word = tokens.seek('rename', 'table')) !== undefined;) {
    if (word === 'rename' && tokens.accept('column', 'index', 'key')) continue;
    if (word === 'rename') tokens.accept('to', 'as', '=');
    tables.push(tokens.table(schema));
  }
  return migration(tables);
}

function drop(tokens: Tokens, schema: string): Effect {
  if (tokens.accept('temporary')) return undefined;
  if (tokens.accept('table', 'tables', 'sequence')) {
    skipCondition(tokens);
    return migration(list(tokens, schema));
  }
  if (tokens.accept('database', 'schema')) return wholeSchema(tokens);
  if (tokens.accept('index')) return indexedTable(tokens, schema);
  return tokens.accept('spatial', ...WITHOUT_ROWS) ? undefined : UNKNOWN;
}

function rename(tokens: Tokens, schema: string): Effect {
  if (tokens.accept('user')) return undefined;
  if (!tokens.accept('table', 'tables')) return UNKNOWN;
  skipCondition(tokens);
  const tables = [];
  do {
    tables.push(tokens.table(schema));
    tokens.seek('to');
    tables.push(tokens.table(schema));
  } while (tokens.accept(','));
  return migration(tables);
}

/** Whether a write is certain to change one table of the database `mysql` and no other. That database can have no triggers. */
function writesOnlyMysql(verb: string, tokens: Tokens, schema: string): boolean {
  while (tokens.accept('low_priority', 'high_priority', 'delayed', 'ignore'));
  if (verb === 'delete' && !tokens.accept('from')) return false;
  tokens.accept('into');
  if (tokens.table(schema)?.schema !== 'mysql') return false;
  // Anything else may go on to further tables.
  if (verb === 'update' && !tokens.accept('set')) return false;
  if (verb === 'delete' && tokens.hasMore() && !tokens.accept('where', 'order', 'limit')) return false;
  // A stored function may write anywhere, and a query may reach one through a view.
  while (tokens.hasMore()) {
    const { kind, key } = tokens.take();
    if (key === 'select' || key === 'table') return false;
    const isCall = (kind === 'word' || kind === 'name') && tokens.peek().key === '(';
    if (key === '.' || (isCall && !BUILT_IN.has(key))) return false;
  }
  return true;
}
