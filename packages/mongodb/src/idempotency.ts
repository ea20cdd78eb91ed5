// Idempotency keys for `@quorate/http`. A key is written in the transaction of its request, and the server removes it when it expires.
import type { EventDatabase, Session } from '@quorate/outbox';
import { deadline } from '@quorate/runtime';
import type { ClientSession } from 'mongodb';
import type { CollectionSet } from './collections.js';
import { isWriteConflict } from './errors.js';
import { literal } from './expressions.js';
import { type Handle, handleOf } from './handle.js';

/** The option `store` of `createIdempotency` of `@quorate/http`. */
export interface MongoIdempotencyStore<Tx extends Session = ClientSession> {
  /** Runs one request. Only `createIdempotency` calls it. */
  transaction<R>(
    work: (
      session: Tx,
      keys: {
        claim(key: {
          readonly id: string;
          readonly fingerprint: string;
          readonly keepMs: number;
        }): Promise<'claimed' | 'running' | { readonly fingerprint: string; readonly response: string }>;
        keep(id: string, response: string): Promise<void>;
      },
    ) => Promise<R>,
    options: { readonly timeoutMs: number },
  ): Promise<R>;
}

type Keys = Parameters<Parameters<MongoIdempotencyStore['transaction']>[0]>[1];

interface KeyDocument {
  _id: string;
  fingerprint: string;
  response: string;
  expiresAt: Date;
}

const KEYS = 'quorate_idempotency_key';

export const IDEMPOTENCY_SET: CollectionSet = {
  name: 'quorate_idempotency',
  version: 1,
  collections: [
    {
      name: KEYS,
      shardKey: { _id: 'hashed' },
      indexes: [{ name: 'expiry', key: { expiresAt: 1 }, expireAfterSeconds: 0 }],
    },
  ],
};

/**
 * Keeps idempotency keys in the result of `mongoDatabase`: `createIdempotency({ store: mongoIdempotency(db) })`. A handler gets the
 * session of its transaction, and runs again after a write conflict.
 */
export function mongoIdempotency<Tx extends Session>(db: EventDatabase<Tx>): MongoIdempotencyStore<Tx> {
  const handle = handleOf(db);
  return {
    async transaction(work, { timeoutMs }) {
      using limit = deadline(handle.runtime, timeoutMs, { what: 'the transaction of a request' });
      const options = { signal: limit.signal, timeoutMs };
      return await handle.transaction(
        (session) => work(session as Session as Tx, keysIn(handle, session)),
        options,
      );
    },
  };
}

function keysIn(handle: Handle, session: ClientSession): Keys {
  const keys = handle.collection<KeyDocument>(KEYS);
  return {
    async claim({ id, fingerprint, keepMs }) {
      // A key that exists is not changed, so repeats do not conflict with each other.
      const $set = {
        fingerprint: { $ifNull: ['$fingerprint', literal(fingerprint)] },
        expiresAt: { $ifNull: ['$expiresAt', { $add: ['$$NOW', keepMs] }] },
      };
      try {
        const earlier = await handle.runIn(
          IDEMPOTENCY_SET,
          'claiming an idempotency key',
          (o) => keys.findOneAndUpdate({ _id: id }, [{ $set }], { ...o, upsert: true }),
          { session },
        );
        return earlier ?? 'claimed';
      } catch (error) {
        if (isWriteConflict(error)) return 'running';
        throw error;
      }
    },
    async keep(id, response) {
      await handle.run('storing a response', (o) => keys.updateOne({ _id: id }, { $set: { response } }, o), {
        session,
      });
    },
  };
}
