/** The event that holds a statement. */
import { inflateRest } from './compression.js';
import { Cursor } from './cursor.js';
import type { LoggedStatement } from './statements.js';

/** The codes of an event's variables. `DEFAULT_COLLATIONS` is from MariaDB 11.2. */
const FLAGS = 0;
const SQL_MODE = 1;
const AUTO_INCREMENT = 3;
const CHARSET = 4;
const CATALOG = 6;
const DEFAULT_COLLATIONS = 131;

/** Bits of `sql_mode`. */
const ANSI_QUOTES = 1 << 2;
const NO_BACKSLASH_ESCAPES = 1 << 20;

/** The first and last ids of the collations of utf8mb3 and utf8mb4. Those above 323 are MariaDB's. */
// prettier-ignore
const UTF8_COLLATIONS: readonly (readonly [number, number])[] = [
  [33, 33], [45, 46], [76, 76], [83, 83], [192, 215], [223, 247], [255, 323], [576, 578], [608, 610],
  [1057, 1057], [1069, 1070], [1107, 1107], [1216, 1216], [1238, 1238], [1248, 1248], [1270, 1270], [2048, 2559],
];

/** A statement whose settings are still undecoded, since most statements are `BEGIN`. */
export interface Query {
  readonly variables: Cursor;
  readonly schema: Cursor;
  readonly text: Cursor;
}

/** Finds the parts of an event's body. */
export function parseQuery(body: Cursor, isCompressed: boolean): Query {
  const part = (length: number): Cursor => new Cursor(body.bytes, body.skip(length), body.at);
  body.skip(8);
  const schemaBytes = body.uint(1);
  body.skip(2);
  const variables = part(body.uint(2));
  const schema = part(schemaBytes);
  body.skip(1);
  return { variables, schema, text: isCompressed ? new Cursor(inflateRest(body)) : body };
}

/** Decodes the settings. A variable has no length, so the search ends at the first one that the servers write after the charset. */
export function statementOf({ variables, schema, text }: Query, isMariadb: boolean): LoggedStatement {
  let [mode, collation] = [0, 0];
  while (variables.left > 0) {
    const code = variables.uint(1);
    if (code === FLAGS || code === AUTO_INCREMENT) variables.skip(4);
    else if (code === SQL_MODE) mode = variables.slice(8).readUInt32LE(0);
    else if (code === CATALOG) variables.skip(variables.uint(1));
    else if (code === DEFAULT_COLLATIONS) variables.skip(variables.uint(1) * 4);
    else {
      if (code === CHARSET) collation = variables.uint(2);
      break;
    }
  }
  return {
    text: text.slice(text.left),
    schema: schema.name(schema.left),
    isMariadb,
    isUtf8: UTF8_COLLATIONS.some(([first, last]) => collation >= first && collation <= last),
    hasAnsiQuotes: (mode & ANSI_QUOTES) !== 0,
    hasEscapes: (mode & NO_BACKSLASH_ESCAPES) === 0,
  };
}
