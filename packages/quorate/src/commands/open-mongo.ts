/** Opens MongoDB for a command, with the driver of the user's project. */
import { type MongoDatabase, mongoDatabase } from '@quorate/mongodb';
import { errorCode, InvalidOptionError, QuorateError, systemRuntime } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';

/** A database that was opened for one command. */
export interface OpenedMongo extends AsyncDisposable {
  readonly database: MongoDatabase;
}

const CONNECT_TIMEOUT_MS = 10_000;

/** With `sharded`, a set-up shards the collections. */
export async function openMongo(
  url: string,
  options: { readonly schema?: string | undefined; readonly sharded?: boolean } = {},
): Promise<OpenedMongo> {
  const { schema, sharded } = options;
  if (schema !== undefined)
    throw new InvalidOptionError(
      '--schema',
      schema,
      'left out on MongoDB; name the database in the connection URL',
    );
  // The address may hold a password.
  if (!/^[^/]+\/\/[^/]+\/[^?]/.test(url))
    throw new InvalidOptionError(
      '--database',
      'mongodb:…',
      'a connection URL with the name of a database, such as mongodb://host/shop',
    );
  const { MongoClient } = await import('mongodb').catch((cause: unknown) => {
    if (errorCode(cause)?.endsWith('MODULE_NOT_FOUND') !== true) throw cause;
    throw new QuorateError('DRIVER_MISSING', 'this database needs a driver: npm install mongodb', { cause });
  });
  const client = await new MongoClient(url, { serverSelectionTimeoutMS: CONNECT_TIMEOUT_MS }).connect();
  return { database: mongoDatabase(client.db(), { sharded }), [Symbol.asyncDispose]: () => client.close() };
}

/** Parts set their collections up at their first use, which a mistyped name must not cause. */
export async function refuseEmpty({ db }: MongoDatabase): Promise<void> {
  const versions = db.collection('quorate_migrations');
  const limit = { timeoutMs: CONNECT_TIMEOUT_MS, what: 'the database' };
  if ((await withDeadline(systemRuntime, limit, (signal) => versions.findOne({}, { signal }))) !== null)
    return;
  throw new QuorateError(
    'SCHEMA_MISSING',
    `the database ${db.databaseName} has no collections of the toolkit; check --database, or run the command migrate`,
  );
}

/** Opens a database that is in use for as long as `work` takes. */
export async function withMongo<T>(url: string, work: (db: never) => Promise<T>): Promise<T> {
  await using opened = await openMongo(url);
  await refuseEmpty(opened.database);
  return await work(opened.database as never);
}
