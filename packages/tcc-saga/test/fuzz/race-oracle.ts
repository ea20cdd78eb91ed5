// Judges a race by what its callers and functions have seen. It shares no code with the product.
//
// Each input has a number, its ticket. A call takes effect at some moment between its sending and its answer, so calls that
// overlap may count in either order.
import type { Call, Setup } from './race-plan.js';

interface Span {
  readonly fromMs: number;
  /** Infinite until it has ended. */
  toMs: number;
}

export interface Request extends Span {
  readonly id: string;
  readonly ticket: number;
  readonly call: Call;
  /** Whether the answer said that the call has changed something, and its transaction has committed. */
  tookEffect: boolean;
  error?: string;
}

export interface Attempt extends Span {
  readonly id: string;
  readonly ticket: number;
  readonly key: string;
  readonly worker: string;
  outcome?: 'returned' | 'threw' | 'gave up' | 'killed';
  abort?: { readonly kind: string | undefined; readonly atMs: number };
}

export interface Incident extends Span {
  readonly worker: string;
  readonly what: 'blocked' | 'killed' | 'closed';
}

export interface Ledger {
  readonly setup: Setup;
  /** Whether a process that is blocked inside a transaction holds up all others. */
  readonly hasOneLock: boolean;
  readonly requests: Request[];
  readonly attempts: Attempt[];
  readonly incidents: Incident[];
  readonly reports: { readonly worker: string; readonly fromMs: number; readonly text: string }[];
  /** The task that has each id at the end. */
  readonly tasks: Map<string, { readonly ticket: number; readonly status: string }>;
}

export interface Finding {
  readonly rule: string;
  readonly id?: string;
  readonly ticket?: number;
}

export const MOST_DEATHS = 5;
const MOST_HELD_MS = 2_000;
const HOUR_MS = 3_600_000;

const begins = ({ call }: Request): boolean => ['begin', 'once', 'replace'].includes(call.type);
const isBefore = (one: Span, other: Span): boolean => one.toMs < other.fromMs;

export function judge(ledger: Ledger): Finding[] {
  const { requests, attempts, reports } = ledger;
  return [
    ...attempts.flatMap((attempt) => broken(rulesOfAttempt(ledger, attempt), attempt)),
    ...[...new Set(requests.map(({ id }) => id))].flatMap((id) => broken(rulesOfEnd(ledger, id), { id })),
    ...requests.flatMap((request) =>
      broken({ 'a call gets an answer': request.error === undefined }, request),
    ),
    ...broken(
      { 'a sound database loses no history': !reports.some(({ text }) => text.includes('HISTORY_LOST')) },
      {},
    ),
  ];
}

function broken(rules: Record<string, boolean>, { id, ticket }: Omit<Finding, 'rule'>): Finding[] {
  return Object.entries(rules).flatMap(([rule, holds]) => (holds ? [] : [{ rule, id, ticket }]));
}

/** The calls of a type that may have met the task of this begin. */
function callsAfter({ requests }: Ledger, begin: Request, type: Call['type']): Request[] {
  return requests.filter(
    (one) => one.id === begin.id && one.call.type === type && one.tookEffect && !isBefore(one, begin),
  );
}

/** Whether something has happened to the attempt's worker between its claim and the storing of its outcome. */
function isDisturbed({ incidents, setup, hasOneLock }: Ledger, attempt: Attempt): boolean {
  return incidents.some(
    ({ worker, what, fromMs, toMs }) =>
      (worker === attempt.worker || (hasOneLock && what === 'blocked')) &&
      fromMs <= attempt.toMs + setup.leaseMs &&
      toMs >= attempt.fromMs - setup.leaseMs,
  );
}

function rulesOfAttempt(ledger: Ledger, attempt: Attempt): Record<string, boolean> {
  const { setup, requests, attempts, reports } = ledger;
  const { id, ticket, fromMs, abort } = attempt;
  const beginOf = (one: Attempt): Request | undefined =>
    requests.find((request) => request.ticket === one.ticket);
  const begin = beginOf(attempt);

  if (begin?.tookEffect !== true) return { 'only a task that was begun runs': false };

  const isCalm = !isDisturbed(ledger, attempt);
  const earlier = attempts.slice(0, attempts.indexOf(attempt));
  const repeated = earlier.filter((one) => one.ticket === ticket);
  const beside = earlier.filter((one) => isCalm && one.toMs > fromMs && !isDisturbed(ledger, one));
  const deaths = [...repeated, attempt].filter(({ outcome }) => outcome === 'killed');
  const { most = Infinity, isKeyed = false } = setup.limit ?? {};
  const lateMs = fromMs - begin.fromMs - begin.call.delayMs;
  return {
    'nothing runs before its time': lateMs >= -1,
    'no input runs after a newer one':
      !isCalm || !earlier.some((one) => one.id === id && isBefore(begin, beginOf(one) ?? begin)),
    'a removed task does not run':
      !isCalm ||
      !callsAfter(ledger, begin, 'remove').some((one) => isBefore(begin, one) && isBefore(one, attempt)),
    'a task that has returned does not run again':
      !isCalm || repeated.every((one) => one.outcome !== 'returned' || isDisturbed(ledger, one)),
    'an id has one attempt at a time': !beside.some((one) => one.id === id),
    'a limit holds': beside.filter(({ key }) => !isKeyed || key === attempt.key).length < most,
    'a living worker keeps its lease': !isCalm || abort?.kind !== 'lease-lost',
    'a lost lease is reported':
      abort?.kind !== 'lease-lost' ||
      reports.some(({ worker, text }) => worker === attempt.worker && /lease|permit/i.test(text)),
    'nothing is cancelled by nobody':
      abort?.kind !== 'cancelled' || callsAfter(ledger, begin, 'cancel').length > 0,
    'a task that kills its process fails': deaths.length <= MOST_DEATHS,
    'holds keep no task from starting':
      setup.theme !== 'steady twins' || earlier.length > 0 || lateMs <= MOST_HELD_MS + setup.leaseMs,
  };
}

function rulesOfEnd(ledger: Ledger, id: string): Record<string, boolean> {
  const begun = ledger.requests.filter((one) => one.id === id && begins(one) && one.tookEffect);
  const newest = begun.filter((one) => !begun.some((other) => isBefore(one, other)));
  const wasMetBy = (...types: Call['type'][]): boolean =>
    types.some((type) => newest.some((one) => callsAfter(ledger, one, type).length > 0));
  const task = ledger.tasks.get(id);
  if (task === undefined) return { 'no task is lost': begun.length === 0 || wasMetBy('remove', 'delete') };

  const { status, ticket } = task;
  const outcomes = ledger.attempts.filter((one) => one.ticket === ticket).map(({ outcome }) => outcome);
  return {
    // A cancel also stops the input that waits behind a running task.
    'the newest input wins': newest.some((one) => one.ticket === ticket) || wasMetBy('cancel'),
    'nothing is cancelled by nobody': status !== 'cancelled' || wasMetBy('cancel'),
    'a completed task has returned': status !== 'completed' || outcomes.includes('returned'),
    'a task fails only by its own fault':
      status !== 'failed' || outcomes.includes('gave up') || outcomes.includes('killed'),
    'due work starts and ends': !isOwed(ledger, task),
  };
}

/** Whether a task has not ended, and is not one of tomorrow's. */
export function isOwed(
  { requests }: Ledger,
  { status, ticket }: { status: string; ticket: number },
): boolean {
  if (status === 'waiting')
    return !requests.some((one) => one.ticket === ticket && one.call.delayMs > HOUR_MS);
  return !['completed', 'failed', 'cancelled'].includes(status);
}
