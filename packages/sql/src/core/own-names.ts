/**
 * Moves the toolkit's own statements into a schema, by the names in them. It is never given a statement of the user.
 *
 * Databases keep what this makes of the migrations, so the result for a name that has shipped must never change.
 */
import { hash } from 'node:crypto';
import { InvalidOptionError } from '@quorate/runtime';
import type { Dialect } from '../contract.js';

/** Short enough to stand before the longest of our names in an identifier of MySQL, and in a channel of PostgreSQL. */
const SCHEMA = /^(?!pg_|sqlite_|sqlite$)[a-z][a-z0-9_]{0,29}$/;

/** Our tables, sequences, routines, indexes and constraints. */
const OWN_NAME = new RegExp(
  '^(?:(?:outbox|inbox|queue)_\\w+|sync_position|quorate_lock(?:_floor|_guard|_fence|_since_crash|_check_fence|_take(?:_one)?|_free)?|' +
    '(?:config_(?:change|entry|revision)|saga_instance|tx_(?:barrier|decision|log)|' +
    'quorate_(?:entry|idempotency|replica|limit|log|migration))(?:_\\w+)?)$',
);

/**
 * Routines that get another name. Those of tables that were migrated without the option find their tables by the search path,
 * which may be another application's: a call must fail instead.
 */
const RENAMED =
  /^(?:outbox_(?:insert|publish_hashed|fetch(?:_heads|_keys)?)|queue_take(?:_share|_next)?|quorate_lock_(?:take(?:_one)?|free)|saga_instance_(?:store|claim|refill))$/;

/** A comment, a quoted name, a string, or a word. The bodies of routines are read like the rest. */
const TOKEN = /--.*|\/\*[^]*?\*\/|"[^"]*"|`[^`]*`|'[^']*'|[\w@$]+/g;
/** A string that names an object, as in `nextval('…')` or `to_regprocedure('…(integer)')`. */
const NAMING_STRING = /^'(\w+)((?:\([^']*\))?)'$/;
/** A string that a routine executes. */
const STATEMENT_STRING = /^'\s*(?:select|insert|update|delete|with)\s/;
/** PostgreSQL takes no schema after these words. */
const BEFORE_BARE_NAME =
  /\b(?:create\s+(?:unique\s+)?index(?:\s+concurrently)?(?:\s+if\s+not\s+exists)?|constraint(?:\s+if\s+exists)?|trigger|to|of)\s+$/i;
const BEFORE_CHANNEL = /\bpg_notify\(\s*$/;
const BEFORE_LOCK_CLASS = /\bpg_(?:try_)?advisory_\w+\(\s*$/;
const CONTEXT_LENGTH = 80;

/** Checks the option `schema`. */
export function schemaOption(schema: unknown): string | undefined {
  if (schema === undefined || (typeof schema === 'string' && SCHEMA.test(schema))) return schema;
  throw new InvalidOptionError(
    'schema',
    schema,
    'a name of at most 30 lower-case letters, digits and underscores, such as "billing", that begins with a letter, but not with pg_ or sqlite_',
  );
}

/** The statement with our objects, channels and classes of advisory locks in `schema`. */
export function qualify(dialect: Dialect, schema: string | undefined, text: string): string {
  if (schema === undefined) return text;
  return text.replace(TOKEN, (token, at: number) => {
    const before = (): string => text.slice(Math.max(0, at - CONTEXT_LENGTH), at);
    if (OWN_NAME.test(token)) {
      if (text[at - 1] === '.') return token;
      const isBare =
        dialect === 'postgres' && (text[at + token.length] === '.' || BEFORE_BARE_NAME.test(before()));
      return isBare ? token : objectName(dialect, schema, token);
    }
    if (STATEMENT_STRING.test(token)) return `'${qualify(dialect, schema, token.slice(1, -1))}'`;
    const [, name, signature = ''] = NAMING_STRING.exec(token) ?? [];
    if (name !== undefined) {
      if (BEFORE_CHANNEL.test(before())) return `'${schema}.${name}'`;
      return OWN_NAME.test(name) ? `'${objectName(dialect, schema, name)}${signature}'` : token;
    }
    if (/^\d+$/.test(token) && BEFORE_LOCK_CLASS.test(before()))
      return String(hash('sha256', `${schema}.${token}`, 'buffer').readUInt32BE() >>> 1);
    return token;
  });
}

function objectName(dialect: Dialect, schema: string, name: string): string {
  if (dialect !== 'postgres') return `${schema}_${name}`;
  return `"${schema}".${name}${RENAMED.test(name) ? '_qualified' : ''}`;
}
