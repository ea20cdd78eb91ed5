/** An instance as the store in memory holds it. */
import { mailOf } from './mail-lines.js';
import { type CheckedRow, type ClaimedInstance, recordOf } from './store.js';

export interface Row {
  readonly id: string;
  readonly definition: string;
  readonly version: number;
  readonly shape: string;
  input: string;
  readonly dedupeKey: string | undefined;
  readonly priority: number;
  readonly limitMs: number;
  readonly createdMs: number;
  deadlineMs: number | undefined;
  status: string;
  reason: string | null;
  state: string;
  error: string | undefined;
  attempts: number;
  fence: number;
  owner: string | undefined;
  nextRunMs: number;
  endedMs: number | undefined;
  mail: string;
  mailCount: number;
  readonly pages: string[];
  readonly labels: readonly string[];
  progress?: { readonly fence: number; readonly steps: string };
  nudged?: boolean;
  queued?: boolean;
  queueKey?: string;
  /** The number of its admission among those of the store. */
  admission?: number;
}

export function setMail(row: Row, lines: readonly string[]): void {
  [row.mail, row.mailCount] = [mailOf(lines), lines.length];
}

export function holds({ owner, confirmed, unanswered, lastMessage }: CheckedRow['basis'], row: Row): boolean {
  const isKnown = [confirmed, unanswered].some(
    (one) => one?.status === row.status && one.state === row.state,
  );
  return isKnown && row.owner === owner && row.mail.includes(lastMessage);
}

export function read(row: Row): Omit<ClaimedInstance, 'fence' | 'nowMs' | 'remainingMs'> {
  const { id, definition, version, shape, attempts, mail, mailCount, queued } = row;
  const input = JSON.parse(row.input) as unknown;
  const record = recordOf(row.status, row.reason, row.state);
  return { id, definition, version, shape, attempts, input, record, mail, mailCount, queued };
}
