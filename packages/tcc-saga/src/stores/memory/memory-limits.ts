/** The limits of the store in memory: admission, the backlog and the buckets. */
import type { Runtime } from '@quorate/runtime';
import { type BucketState, endOf, type LimitStore } from '@quorate/sql/internal';
import { chooseAdmitted } from '../sql/admission.js';
import { type Backlog, type DueKind, QUEUED_MS } from '../backlog.js';
import { memoryLines } from './memory-lines.js';
import { pausedIn } from './memory-queues.js';
import { type Row, rowOf } from './memory-rows.js';
import { PRIORITIES } from '../queues.js';
import { type Limits, shownStatus } from '../store.js';
import { memoryPositions } from './memory-positions.js';

type Rows = Map<string, Row>;

/** The last admission of each store. */
const gates = new WeakMap<Rows, Promise<unknown>>();
const bucketsByStore = new WeakMap<Rows, Map<string, BucketState>>();

const KINDS: Readonly<Record<DueKind, (row: Row, nowMs: number) => boolean>> = {
  queued: ({ queued, owner, mailCount, reason, deadlineMs = Infinity }, nowMs) =>
    queued === true && owner === undefined && mailCount === 0 && reason === null && deadlineMs > nowMs,
  admitted: ({ queued }) => queued === false,
  ending: ({ reason, error, mail, deadlineMs = Infinity }, nowMs) =>
    reason !== null || error !== undefined || deadlineMs <= nowMs || /"type":"(?:cancel|skip)"/.test(mail),
  untimed: ({ deadlineMs }) => deadlineMs === undefined,
};

/** `Store.backlog` over these rows. */
export function memoryBacklog(rows: Rows, runtime: Runtime): Backlog {
  return {
    lines: memoryLines(rows, runtime),
    positions: memoryPositions(rows, runtime),
    admit(definition, limits) {
      // Admissions take turns, as behind the lock of a gate.
      const admitted = (gates.get(rows) ?? Promise.resolve()).then(() =>
        admit(rows, runtime, definition, limits),
      );
      gates.set(rows, admitted);
      return admitted;
    },
    due({ name, version }, kind, limit) {
      const nowMs = runtime.now();
      const found = [...rows.values()]
        .filter((row) => row.definition === name && row.version === version && row.endedMs === undefined)
        .filter((row) => row.nextRunMs <= nowMs && KINDS[kind](row, nowMs));
      return Promise.resolve(found.slice(0, limit).map(({ id }) => id));
    },
    change(ids, change) {
      const nowMs = runtime.now();
      const free = ids
        .flatMap((id) => rows.get(id) ?? [])
        .filter(
          (row) =>
            row.endedMs === undefined &&
            (change === 'park'
              ? KINDS.queued(row, nowMs)
              : row.owner === undefined && row.nextRunMs <= nowMs),
        );
      for (const row of free) {
        row.deadlineMs ??= nowMs + row.limitMs;
        if (change === 'park') row.nextRunMs = Math.min(row.deadlineMs, nowMs + QUEUED_MS);
      }
      return Promise.resolve(free.length);
    },
    wake(tasks) {
      const waiting = tasks
        .flatMap(({ id, mark }) => rowOf(rows, id, mark) ?? [])
        .filter(({ endedMs, owner }) => (endedMs ?? owner) === undefined);
      for (const row of waiting) row.nextRunMs = Math.min(row.nextRunMs, runtime.now());
      return Promise.resolve(waiting.map(({ id }) => id));
    },
  };
}

/** The buckets of the store with these rows. */
export function memoryBuckets(rows: Rows, runtime: Runtime): LimitStore {
  const states = bucketsByStore.getOrInsertComputed(rows, () => new Map());
  return {
    change: (_ids, clock, change) =>
      Promise.resolve(change({ states, askedAt: clock(), now: runtime.now() })),
    prune() {
      for (const [id, state] of states) if (endOf(state) < runtime.now()) states.delete(id);
      return Promise.resolve(false);
    },
  };
}

async function admit(rows: Rows, runtime: Runtime, definition: string, limits: Limits): Promise<boolean> {
  if (pausedIn(rows).has(definition)) return false;
  const all = [...rows.values()].filter((row) => row.definition === definition);
  const open = all.filter((row) => row.endedMs === undefined);
  const placed = open.filter((row) => row.queued === false);
  const running = new Map<string, number>();
  for (const { queueKey = '' } of placed) running.set(queueKey, (running.get(queueKey) ?? 0) + 1);
  const waiting = open
    .filter((row) => row.queued === true)
    .map(({ id, queueKey = '', priority }) => ({ id, key: queueKey, priority }))
    .sort((a, b) => Number(a.key > b.key) - Number(a.key < b.key));
  const last = all.toSorted((a, b) => (a.admission ?? 0) - (b.admission ?? 0)).at(-1);
  let admission = last?.admission ?? 0;
  const chosen = await chooseAdmitted(limits, {
    running,
    stuck: placed.filter((row) => row.owner === undefined && shownStatus(row.status, row.error) === 'stuck')
      .length,
    lastKey: admission === 0 ? '' : (last?.queueKey ?? ''),
    priorities: PRIORITIES,
    after: (key, limit, priority) =>
      Promise.resolve(waiting.filter((one) => one.priority === priority && one.key > key).slice(0, limit)),
  });
  for (const { id } of chosen) {
    const row = rows.get(id);
    if (row === undefined || row.owner !== undefined || !open.includes(row)) continue;
    row.queued = false;
    row.admission = ++admission;
    row.fence++;
    row.nextRunMs = runtime.now();
  }
  return waiting.length > 0;
}
