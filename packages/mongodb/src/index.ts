export {
  type MongoDatabase,
  mongoDatabase,
  type MongoDatabaseOptions,
  type MongooseConnection,
} from './database.js';
export type { MongoTransactionOptions } from './transaction.js';
