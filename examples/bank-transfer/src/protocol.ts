import type { Bank } from './bank.js';
import type { Place } from './place.js';
import { choreography } from './protocols/choreography.js';
import { message } from './protocols/message.js';
import { orderedLog } from './protocols/ordered-log.js';
import { saga } from './protocols/saga.js';
import { tcc } from './protocols/tcc.js';
import { threePhaseCommit } from './protocols/three-phase-commit.js';
import { twoPhaseCommit } from './protocols/two-phase-commit.js';

/** A way to move money between the two databases. */
export interface Transfers {
  /** Moves money from PostgreSQL to MariaDB, or back if `amount` is negative. */
  transfer(id: string, amount: number): Promise<void>;
  /** Ends everything that processes left behind when they were killed. */
  settle(): Promise<void>;
  /** Reads all money at one moment, where the protocol allows it. */
  readonly look?: () => Promise<number>;
  close(): Promise<void>;
}

/** Prepares the tables of a protocol, and takes part in it. */
export type Protocol = (bank: Bank, place: Place) => Promise<Transfers>;

export const protocols: Readonly<Record<string, Protocol>> = {
  saga,
  choreography,
  message,
  tcc,
  '2pc': twoPhaseCommit,
  '3pc': threePhaseCommit,
  log: orderedLog,
};
