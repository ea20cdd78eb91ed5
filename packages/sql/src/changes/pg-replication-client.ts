/** A `Client` of `pg` that is not connected yet, made with `replication: 'database'`. */
export interface PgReplicationClient {
  connect(): Promise<unknown>;
  query(text: string): Promise<{ rows: unknown[] }>;
  end(): Promise<void>;
  on(event: 'error', listen: (error: Error) => void): unknown;
}
