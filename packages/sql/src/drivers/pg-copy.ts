/** COPY FROM STDIN on a connection of `pg`. It costs the server half the time of an insert from arrays. */
import type { SqlConnection } from '../contract.js';
import type { StatementResult } from '../statement-result.js';
import { withDriverCall } from './driver-call.js';

/** The connection below a client of `pg`, as it is given to a query. */
interface Wire {
  query(text: string): void;
  readonly stream: { write(bytes: Buffer): unknown };
  endCopyFrom(): void;
  sendCopyFail(reason: string): void;
}

interface Client {
  readonly connection?: Partial<Wire>;
  readonly pipeline?: boolean;
  query(query: CopyIn): unknown;
}

/**
 * Runs `copy … from stdin`, and sends each of `chunks` as soon as it is made. All of them wait in memory if the server is slower.
 * Resolves with false, and does nothing, if the driver cannot copy.
 */
export async function copyIn(
  on: SqlConnection,
  statement: string,
  chunks: Iterable<string | Buffer>,
): Promise<boolean> {
  let isCopied = false;
  const call = (client: Client): Promise<StatementResult> =>
    new Promise((resolve, reject) => {
      const result = { rows: [], rowCount: 0 };
      isCopied = typeof client.connection?.endCopyFrom === 'function' && client.pipeline !== true;
      if (!isCopied) resolve(result);
      else client.query(new CopyIn(statement, chunks, (error) => (error ? reject(error) : resolve(result))));
    });
  // Other drivers run the text in the place of the call.
  await on.query('select', withDriverCall([], call));
  return isCopied;
}

/** A query of `pg`, which calls its methods `submit` and `handle…`, and may wrap its `callback`. */
class CopyIn {
  #ownError: Error | undefined;

  constructor(
    readonly text: string,
    private readonly chunks: Iterable<string | Buffer>,
    public callback: (error?: Error | null) => void,
  ) {}

  submit(wire: Wire): void {
    wire.query(this.text);
  }

  handleCopyInResponse(wire: Wire): void {
    try {
      for (const chunk of this.chunks) {
        // The driver's own method would copy the bytes twice.
        const bytes = typeof chunk === 'string' ? Buffer.from(chunk) : chunk;
        const header = Buffer.from('d----');
        header.writeUInt32BE(4 + bytes.length, 1);
        wire.stream.write(header);
        wire.stream.write(bytes);
      }
      wire.endCopyFrom();
    } catch (error) {
      this.#ownError = error as Error;
      wire.sendCopyFail('the client refused a value');
    }
  }

  handleCommandComplete(): void {}

  handleError(error: Error): void {
    this.callback(this.#ownError ?? error);
  }

  handleReadyForQuery(): void {
    this.callback(null);
  }
}
