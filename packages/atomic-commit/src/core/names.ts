/**
 * The names of transactions: `quorate/<coordinator>/<process>-<number>`, 64 ASCII bytes at most, so that each fits into
 * the global part of an XA identifier. A coordinator recognises its own by the beginning and leaves all others alone.
 *
 * Where the decision log keeps epochs, `<process>` is the epoch: `x`, 14 digits for the process and 7 for the second in which
 * the epoch began. Its record is `quorate-epoch/<coordinator>/<epoch>`, a name that recovery never takes for a transaction's.
 */

import { InvalidOptionError } from '@quorate/runtime';

const COORDINATOR = /^[a-z][a-z0-9_-]{0,23}$/i;
const PARTICIPANT = /^[a-z][a-z0-9_-]{0,63}$/i;

/** The beginning of the names of all transactions of a coordinator. */
export function prefixOf(coordinator: string): string {
  return `quorate/${coordinator}/`;
}

const IN_EPOCH = /^quorate\/([^/]+\/x[0-9a-f]{14}[0-9a-z]{7})-[0-9a-z]+$/;
const EPOCHS = 'quorate-epoch/';
const SECOND_DIGITS = 7;

/** The beginning of the names of one process's transactions. `random` has at least 16 hexadecimal digits. */
export function processPrefix(prefix: string, random: string, hasEpochs: boolean): string {
  return hasEpochs ? `${prefix}x${random.slice(0, 14)}` : `${prefix}${random.slice(0, 16)}`;
}

/** The beginning of the names of the transactions in the epoch that a process begins at `second`. */
export function epochPrefix(process: string, second: number): string {
  return process + second.toString(36).padStart(SECOND_DIGITS, '0');
}

/** The name, or its beginning, of the epoch records of the transactions that begin with `prefix`. */
export function epochRecord(prefix: string): string {
  return EPOCHS + prefix.slice(prefix.indexOf('/') + 1);
}

/** The record of a transaction's epoch; undefined if its name has none. */
export function epochOf(id: string): string | undefined {
  const [, epoch] = IN_EPOCH.exec(id) ?? [];
  return epoch === undefined ? undefined : EPOCHS + epoch;
}

/** Whether `id` names the record of an epoch. */
export function isEpochRecord(id: string): boolean {
  return id.startsWith(EPOCHS);
}

/** The time at which an epoch began, in milliseconds since the Unix epoch. */
export function epochStartMs(record: string): number {
  return Number.parseInt(record.slice(-SECOND_DIGITS), 36) * 1000;
}

/** Checks the name of a coordinator. */
export function coordinatorName(value: string): string {
  if (typeof value === 'string' && COORDINATOR.test(value)) return value;
  throw new InvalidOptionError('name', value, 'a letter and up to 23 more letters, digits, _ or -');
}

/** Checks the name of a participant. */
export function participantName(value: string): string {
  if (typeof value === 'string' && PARTICIPANT.test(value)) return value;
  throw new InvalidOptionError('name', value, 'a letter and up to 63 more letters, digits, _ or -');
}
