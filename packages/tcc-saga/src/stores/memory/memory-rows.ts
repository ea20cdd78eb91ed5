/** An instance as the store in memory holds it. */
import { mailOf } from '../mail-lines.js';
import {
  type BeginRow,
  type CheckedRow,
  type ClaimedInstance,
  labelTexts,
  queueKeyOf,
  recordOf,
  stateOf,
} from '../store.js';
import type { Omission } from '../omissions.js';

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
  /** Rises with each insert. */
  readonly seq: number;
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
  /** The line that it has joined, and its fence at that time: see `wait-lists.ts`. */
  aside?: { readonly line: string; readonly fence: number; readonly dueMs: number };
  /** The number of its admission among those of the store. */
  admission?: number;
}

let inserts = 0;

/** The row of an instance that begins now. */
export function newRow(row: BeginRow, nowMs: number): Row {
  const { id, definition, version, shape, input, dedupeKey, record, lease } = row;
  const queueKey = queueKeyOf(row);
  return {
    id,
    definition,
    version,
    shape,
    input,
    dedupeKey,
    priority: record.priority ?? 0,
    limitMs: row.deadlineMs,
    deadlineMs: row.deferred ? undefined : nowMs + row.deadlineMs,
    createdMs: nowMs,
    seq: ++inserts,
    status: record.status,
    reason: record.reason ?? null,
    state: stateOf(record),
    error: undefined,
    attempts: lease === undefined ? 0 : 1,
    fence: lease === undefined ? 0 : 1,
    owner: lease?.owner,
    nextRunMs: Math.max(nowMs, row.dueMs ?? nowMs + (lease?.leaseMs ?? row.delayMs)),
    endedMs: undefined,
    mail: '',
    mailCount: 0,
    pages: [],
    labels: labelTexts(record.labels),
    ...(queueKey !== undefined && { queued: true, queueKey }),
  };
}

/** The row with this id, unless it lacks the mark: see `identity.ts`. */
export function rowOf(rows: ReadonlyMap<string, Row>, id: string, mark = ''): Row | undefined {
  const row = rows.get(id);
  return row?.state.includes(mark) === true ? row : undefined;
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

export function read(
  row: Row,
  omit?: Omission,
): Omit<ClaimedInstance, 'fence' | 'createdMs' | 'nowMs' | 'remainingMs'> {
  const { id, definition, version, shape, attempts, mail, mailCount, queued } = row;
  const hasInput = omit === undefined || (omit === 'open-input' && row.endedMs !== undefined);
  const input: unknown = hasInput ? JSON.parse(row.input) : undefined;
  const record = recordOf(row.status, row.reason, row.state);
  return { id, definition, version, shape, attempts, input, record, mail, mailCount, queued };
}
