/** Reads from a DDL statement of MySQL which columns and indexes it adds to a table, and which it drops. */

/** The state of a table after a statement. Names are in lower case, and `false` means that the name is gone. */
export interface DdlResult {
  readonly table: string;
  readonly columns: ReadonlyMap<string, boolean>;
  readonly indexes: ReadonlyMap<string, boolean>;
  /** Whether the table has no other columns. A dropped table has none. */
  readonly isWhole: boolean;
}

/** A quoted name, which stays, or a comment or string. */
const NOISE = /(`[^`]*`)|--\s.*|#.*|\/\*[^]*?\*\/|'(?:[^'\\]|\\[^])*'|"(?:[^"\\]|\\[^])*"/g;
const NAME = '(`[^`]+`|[\\w$]+)(?![\\w$.])';
/** Words that begin something other than a column. */
const NO_COLUMN =
  '(?!(?:primary|unique|key|index|fulltext|spatial|foreign|constraint|check|partition|like|if)\\b)';
const INDEX_KIND = '(?:(?:unique|fulltext|spatial) )?';

const TABLE = new RegExp(`^(create|alter|drop) table ${NAME}(.*)`, 'i');
const INDEX = new RegExp(`^(create|drop) ${INDEX_KIND}index ${NAME} on ${NAME}`, 'i');
const COLUMN = new RegExp(`^${NO_COLUMN}${NAME}`, 'i');
const COLUMN_CLAUSE = new RegExp(`^(add|drop) (?:column |(?!column\\b))${NO_COLUMN}${NAME}`, 'i');
const INDEX_CLAUSE = new RegExp(`^(add|drop) ${INDEX_KIND}(?:key|index) (?!if\\b)${NAME}`, 'i');

/** The result of `statement`; undefined if it is not known to add or drop a table, a column or a named index. */
export function ddlResult(statement: string): DdlResult | undefined {
  const text = statement
    .replaceAll(NOISE, (_, name?: string) => name ?? ' ')
    .replaceAll(/\s+/g, ' ')
    .trim();
  const [, action, index = '', owner = ''] = INDEX.exec(text) ?? [];
  if (action !== undefined) {
    const indexes = new Map([[keyOf(index), action.toLowerCase() === 'create']]);
    return { table: unquoted(owner), columns: new Map(), indexes, isWhole: false };
  }
  const [, verb = '', name = '', rest = ''] = TABLE.exec(text) ?? [];
  const table = unquoted(name);
  const columns = new Map<string, boolean>();
  const indexes = new Map<string, boolean>();
  switch (verb.toLowerCase()) {
    case 'drop':
      return rest === '' ? { table, columns, indexes, isWhole: true } : undefined;
    case 'create':
      for (const item of itemsOf(/^ ?\((.*)/.exec(rest)?.[1] ?? '')) {
        const column = COLUMN.exec(item)?.[1];
        if (column !== undefined) columns.set(keyOf(column), true);
      }
      return columns.size > 0 ? { table, columns, indexes, isWhole: true } : undefined;
    case 'alter':
      for (const item of itemsOf(rest)) {
        note(columns, COLUMN_CLAUSE.exec(item));
        note(indexes, INDEX_CLAUSE.exec(item));
      }
      return columns.size + indexes.size > 0 ? { table, columns, indexes, isWhole: false } : undefined;
    default:
      return undefined;
  }
}

/** Whether a table with these columns and indexes, in lower case, is in the state `result`. */
export function hasResult(
  result: DdlResult,
  columns: readonly string[],
  indexes: readonly string[],
): boolean {
  return (
    [...result.columns].every(([name, isThere]) => columns.includes(name) === isThere) &&
    [...result.indexes].every(([name, isThere]) => indexes.includes(name) === isThere) &&
    (!result.isWhole || columns.length === result.columns.size)
  );
}

/** A name that one statement both drops and adds is there afterwards. */
function note(names: Map<string, boolean>, clause: RegExpExecArray | null): void {
  if (clause === null) return;
  const [, verb = '', name = ''] = clause;
  names.set(keyOf(name), verb.toLowerCase() === 'add' || names.get(keyOf(name)) === true);
}

/** Splits a list at its commas, up to its end or closing parenthesis. */
function itemsOf(list: string): string[] {
  const items: string[] = [];
  let [item, depth] = ['', 0];
  for (const [token] of list.matchAll(/`[^`]*`|[(),]|[^`(),]+/g)) {
    if (token === '(') depth++;
    if (token === ')' && depth-- === 0) break;
    if (token === ',' && depth === 0) {
      items.push(item.trim());
      item = '';
    } else item += token;
  }
  return [...items, item.trim()];
}

function unquoted(name: string): string {
  return name.replaceAll('`', '');
}

function keyOf(name: string): string {
  return unquoted(name).toLowerCase();
}
