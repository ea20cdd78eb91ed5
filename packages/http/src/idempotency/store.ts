/** The contract between idempotent requests and the database that has their keys. */

/** The key of a new request. */
export interface NewIdempotencyKey {
  /** 64 characters of ASCII, as is `fingerprint`. */
  readonly id: string;
  readonly fingerprint: string;
  /** The least time for which the key is kept. */
  readonly keepMs: number;
}

/** The earlier request with a key: it is still running, or has committed these values. */
export type EarlierRequest = 'running' | { readonly fingerprint: string; readonly response: string };

/** The keys, as one transaction sees them. */
export interface IdempotencyKeys {
  /** Claims a key until the transaction ends. After any result but `claimed`, the transaction is rolled back. */
  claim(key: NewIdempotencyKey): Promise<'claimed' | EarlierRequest>;
  /** Stores the response of the claimed key. It rejects if the transaction has ended meanwhile. */
  keep(id: string, response: string): Promise<void>;
}

/** Keeps idempotency keys in the same transactions as the writes of their requests. */
export interface IdempotencyStore<Tx> {
  /**
   * Runs `work` in a new transaction, and resolves only if that has committed. It rolls back when `work` throws, and may run
   * `work` again after a conflict. Without `hasKey`, `work` does not use `keys`.
   */
  transaction<R>(
    work: (tx: Tx, keys: IdempotencyKeys) => Promise<R>,
    options: { readonly timeoutMs: number; readonly hasKey: boolean },
  ): PromiseLike<R>;
}
