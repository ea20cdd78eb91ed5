import { freshDatabase } from '@quorate/testing';
import { type Db, MongoClient, type MongoClientOptions } from 'mongodb';
import { type MongoDatabase, mongoDatabase, type MongoDatabaseOptions } from '../../src/index.js';

/** An empty database on the shared server, with a client of its own. */
export interface TestDatabase extends AsyncDisposable {
  readonly url: string;
  readonly client: MongoClient;
  readonly db: Db;
  readonly database: MongoDatabase;
}

export async function testDatabase(
  clientOptions: MongoClientOptions = {},
  options: MongoDatabaseOptions = {},
): Promise<TestDatabase> {
  const fresh = await freshDatabase('mongodb');
  const client = await new MongoClient(fresh.url, clientOptions).connect();
  const db = client.db();
  return {
    url: fresh.url,
    client,
    db,
    database: mongoDatabase(db, options),
    async [Symbol.asyncDispose]() {
      await client.close();
      await fresh.drop();
    },
  };
}
