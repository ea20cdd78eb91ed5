/** A `Client` of `pg` that is not connected yet, made with `replication: 'database'`. */
export interface PgReplicationClient {
  connect(): Promise<unknown>;
  query(text: string): Promise<{ rows: unknown[] }>;
  end(): Promise<void>;
  on(event: 'error', listen: (error: Error) => void): unknown;
}

/** Runs a query and reads its rows as JSON, so that booleans, numbers and arrays do not depend on the client's parsers. */
export async function catalogRows(client: PgReplicationClient, query: string): Promise<unknown[]> {
  const { rows } = await client.query(`select to_json(found)::text as json from (${query}) as found`);
  return (rows as { json: string }[]).map(({ json }) => JSON.parse(json) as unknown);
}
