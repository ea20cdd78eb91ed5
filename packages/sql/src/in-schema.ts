/**
 * The option `schema`. A handle only carries the name, and passes statements on as they are. The toolkit runs its own
 * statements on a second view of that handle, which rewrites them.
 */
import { connectionOption } from './drivers/connection-options.js';
import type { Dialect, SqlConnection, SqlDatabase, SqlTransaction } from './contract.js';
import { DIALECTS } from './core/dialects.js';
import { qualify, schemaOption } from './core/own-names.js';
import { type HandleInternals, INTERNALS, internalsOf, type WithInternals } from './handle-internals.js';

type Handle = SqlConnection<Dialect>;
type Owner = Pick<Handle, 'quorateSchema'>;

type Members = Partial<SqlDatabase<Dialect> & SqlTransaction<Dialect>> & {
  ping?: () => Promise<void>;
  undoable?: SqlTransaction<Dialect>['savepoint'];
};

/**
 * The same database or transaction, on which the toolkit keeps its tables in `schema`: a schema of PostgreSQL, or the prefix
 * `schema_` in MySQL and SQLite. Give it to `migrate` and to every part. Its transactions inherit the schema, and your own
 * statements run as they are. With `undefined`, it returns the handle unchanged.
 *
 * @throws InvalidOptionError unless `schema` has 1 to 30 lower-case letters, digits and underscores
 */
export function inSchema<D extends Dialect>(db: SqlDatabase<D>, schema: string | undefined): SqlDatabase<D>;
export function inSchema<D extends Dialect>(
  tx: SqlTransaction<D>,
  schema: string | undefined,
): SqlTransaction<D>;
export function inSchema<D extends Dialect>(
  connection: SqlConnection<D>,
  schema: string | undefined,
): SqlConnection<D>;
export function inSchema(handle: Handle, schema: string | undefined): Handle {
  connectionOption('db', handle, ...DIALECTS);
  return carrying(handle, schemaOption(schema));
}

function carrying(handle: Handle, schema: string | undefined): Handle {
  if (schema === undefined || handle.quorateSchema === schema) return handle;
  return viewOf(
    handle,
    schema,
    (text) => text,
    (inner) => carrying(inner, schema),
    { ...internalsOf(handle), theirs: undefined },
  );
}

/**
 * The view of `handle` for statements on the toolkit's tables, which are in the schema of `owner`. Its transactions, sessions
 * and savepoints are such views too. Never hand one to the user's code: see {@link theirs}.
 */
export function ours<H extends Handle>(handle: H, owner: Owner = handle): H {
  const { quorateSchema: schema } = owner;
  if (schema === undefined) return theirs(handle);
  if (theirs(handle) !== handle && handle.quorateSchema === schema) return handle;
  const under = carrying(theirs(handle), schema);
  return viewOf(
    under,
    schema,
    (text) => qualified(handle.dialect, schema, text),
    (inner) => ours(inner, owner),
    { ...internalsOf(under), theirs: under },
  ) as H;
}

/** The handle for the user's code, which rewrites nothing. */
export function theirs<H extends Handle>(handle: H): H {
  return (internalsOf(handle).theirs as H | undefined) ?? handle;
}

/** The channel on which the statements of {@link ours} notify when they name `channel`. */
export function channelOf({ quorateSchema }: Owner, channel: string): string {
  return quorateSchema === undefined ? channel : `${quorateSchema}.${channel}`;
}

/** The text to hash for a lock of the server, so that equal keys of two schemas do not exclude each other. */
export function lockKeyOf({ quorateSchema }: Owner, key: string): string {
  return quorateSchema === undefined ? key : `\0${quorateSchema}\0${key}`;
}

/** Has just the members that `handle` has, because they tell a database from a transaction. */
function viewOf(
  handle: Handle,
  schema: string,
  rewrite: (text: string) => string,
  wrap: (inner: Handle) => Handle,
  internals: HandleInternals,
): Handle {
  const given = handle as Required<Members>;
  const has = (member: keyof Members): boolean => typeof given[member] === 'function';
  const inside =
    <H extends Handle, T>(work: (inner: H) => T) =>
    (inner: H): T =>
      work(wrap(inner) as H);
  const view: Members & Handle & WithInternals = {
    dialect: handle.dialect,
    quorateSchema: schema,
    [INTERNALS]: internals,
    query: <Row>(text: string, ...rest: []) => handle.query<Row>(rewrite(text), ...rest),
  };
  if (has('transaction')) view.transaction = (work, options) => given.transaction(inside(work), options);
  if (has('session')) view.session = (work, options) => given.session(inside(work), options);
  if (has('savepoint')) view.savepoint = (work) => given.savepoint(inside(work));
  if (has('undoable')) view.undoable = (work) => given.undoable(inside(work));
  if (has('ping')) view.ping = given.ping.bind(given);
  return view;
}

/** Most statements are constants. Those that are not must not fill the memory. */
const CACHE = { maxEntries: 1_000, maxLength: 10_000 };
const cache = new Map<
  string,
  { readonly dialect: Dialect; readonly schema: string; readonly text: string }
>();

function qualified(dialect: Dialect, schema: string, given: string): string {
  const known = cache.get(given);
  if (known?.schema === schema && known.dialect === dialect) return known.text;
  const text = qualify(dialect, schema, given);
  if (cache.size >= CACHE.maxEntries) cache.clear();
  if (given.length <= CACHE.maxLength) cache.set(given, { dialect, schema, text });
  return text;
}
