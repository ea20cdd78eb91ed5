// The contract between the table of maintenance scenarios and its backends. The rows are those of the silence matrix.
import type { Row, Site } from '../silence/row.js';

/** A kind of server in one shape, such as three members of NATS. All its rows go through each of its scenarios together. */
export interface Backend {
  readonly name: string;
  /** Rows in place of those of the matrix. */
  readonly rows?: readonly Row[];
  readonly takes: (row: Row) => boolean;
  start(defer: Site['defer']): Promise<Servers>;
}

/** The servers of a backend, once they run. */
interface Servers {
  /** Each row runs once with each of these. */
  readonly setups: readonly Setup[];
  readonly scenarios: readonly Scenario[];
}

/** One way to set up the client. */
export interface Setup {
  readonly name: string;
  /** The surroundings of one copy of the row. `name` is the copy's own. */
  place(row: Row, name: string): Place | Promise<Place>;
  /** For a client that closes for good during an outage: the words with which health and `onError` must say so. */
  readonly givesUp?: RegExp;
}

export type Place = Pick<Site, 'url' | 'directUrl'> &
  Partial<Pick<Site, 'name' | 'db' | 'pgPool' | 'directDb'>>;

/** What an operator does. The servers are whole again when `run` resolves. */
export interface Scenario {
  readonly name: string;
  run(steps: Steps): Promise<unknown>;
}

interface Steps {
  /** Lets the trouble last for `ms`. Each row must then either get its work done, or name the cause in its health. */
  readonly outlast: (ms: number, trouble: Trouble) => Promise<void>;
  /** Waits until each row gets its work done again, as a careful operator does before the next step. */
  readonly recover: () => Promise<void>;
}

export interface Trouble {
  readonly cause: RegExp;
  /** Whether the server is gone. No row may then call itself healthy, and none may ask for a restart. */
  readonly isOutage?: boolean;
  /** The rows whose work waits only because the test's own client is refused. */
  readonly spares?: (row: Row) => boolean;
}
