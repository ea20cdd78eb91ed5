import type { Db } from 'mongodb';
import type mongoose from 'mongoose';
import { expect, expectTypeOf, test } from 'vitest';
import { typeErrorsOf } from '../../../test/type-errors.js';
import {
  type MongoDatabase,
  mongoDatabase,
  type mongoFenceGuard,
  type MongooseConnection,
} from '../src/index.js';

/** A session of the copy of the driver that Mongoose installs if the service has another version. */
interface OtherSession {
  inTransaction(): boolean;
  readonly ofAnotherDriver: true;
}

test('sessions have the type that the connection gives them', () => {
  expectTypeOf((db: Db) => mongoDatabase(db)).returns.toEqualTypeOf<MongoDatabase>();
  expectTypeOf((db: mongoose.Connection) => mongoDatabase(db)).returns.toEqualTypeOf<MongoDatabase>();
  const other = (db: MongooseConnection<OtherSession>) => mongoDatabase(db);
  expectTypeOf(other).returns.toEqualTypeOf<MongoDatabase<OtherSession>>();
  expectTypeOf<[MongoDatabase<OtherSession>, OtherSession, string, number]>().toExtend<
    Parameters<typeof mongoFenceGuard>
  >();
  expect(typeErrorsOf(import.meta.filename)).toEqual([[]]);
});
