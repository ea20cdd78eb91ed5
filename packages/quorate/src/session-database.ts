/** A database that brings its own stores. Only its shape is known here, so that users of SQL need nothing of MongoDB. */
import type { EventDatabase, Session } from '@quorate/outbox';
import type { SagaDatabase } from '@quorate/tcc-saga';

/** The result of `mongoDatabase()` of `quorate/mongodb`. `Tx` is the type of its sessions. */
export interface SessionDatabase<Tx extends Session = Session>
  extends EventDatabase<Tx>, Pick<SagaDatabase, 'quorateSagas'> {
  /** The stores of locks and of the retention. Their shape is private to the toolkit. */
  readonly quorateParts: object;
}

/** The type of a database's sessions. */
export type SessionOf<Db> = Db extends EventDatabase<infer Tx> ? Tx : never;

/** Whether a database brings its own stores. */
export function isSessionDatabase(db: unknown): db is SessionDatabase {
  return typeof db === 'object' && db !== null && 'quorateParts' in db;
}

/** Whether a database is a connection of Mongoose. */
export function isMongooseConnection(db: unknown): boolean {
  return typeof db === 'object' && db !== null && 'getClient' in db && 'startSession' in db;
}
