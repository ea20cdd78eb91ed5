import type { Bank } from './bank.ts';
import type { Place } from './place.ts';
import { choreography } from './protocols/choreography.ts';
import { message } from './protocols/message.ts';
import { orderedLog } from './protocols/ordered-log.ts';
import { saga } from './protocols/saga.ts';
import { tcc } from './protocols/tcc.ts';
import { threePhaseCommit } from './protocols/three-phase-commit.ts';
import { twoPhaseCommit } from './protocols/two-phase-commit.ts';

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
