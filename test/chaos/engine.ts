import type { Instance } from '@quorate/testing';

export type Row = Record<string, unknown>;

/** Ends a fault. It may return a promise. */
export type Repair = () => unknown;

/** The time for which a client of a pooler keeps a connection to the server. */
export type PoolMode = 'transaction' | 'session';

/** What stands between some replicas and the database's address. */
export interface Pooler extends AsyncDisposable {
  readonly port: number;
  kill(): Promise<Repair>;
}

/** How an operator runs one kind of server. The bank has the database `bank`, and a user `bank` who is no administrator. */
export interface Engine {
  /** The type of a column that numbers its rows. */
  readonly serial: string;
  /** Statements after which new tables are open to the bank's user. */
  readonly asBank: readonly string[];
  /** The bank's address at a port. */
  urlAt(port: number): string;
  /** Runs statements in the bank's database as the administrator, and returns the rows of the last one. */
  sql(server: Instance, ...statements: string[]): Promise<Row[]>;
  startPrimary(): Promise<Instance>;
  startStandby(primary: Instance): Promise<Instance>;
  /** In session mode it has just enough connections for the pools of so many replicas. */
  startPooler(port: number, mode: PoolMode, replicas: number): Promise<Pooler>;
  /** Resolves when the standby has applied all that the primary has committed by now. */
  catchUp(primary: Instance, standby: Instance): Promise<void>;
  /** From now on a commit waits for the standby. */
  makeSynchronous(primary: Instance, standby: Instance): Promise<void>;
  /** Each commit takes `delayMs`, as across zones. */
  slowCommits(primary: Instance, standby: Instance, delayMs: number): Promise<Repair>;
  /** The standby receives nothing more. */
  detach(standby: Instance): Promise<void>;
  /** The standby applies what it has received, and takes writes. */
  promote(standby: Instance): Promise<void>;
  /** Ends the bank's connections, and lets it have only so many new ones. */
  limitConnections(primary: Instance, limit: number): Promise<Repair>;
  makeReadOnly(primary: Instance): Promise<Repair>;
  /** Leaves this server, and nothing else on the machine, without room to write. */
  fillDisk(primary: Instance): Promise<Repair>;
}
