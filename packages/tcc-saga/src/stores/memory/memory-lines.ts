/** `Backlog.lines` in memory. */
import type { Runtime } from '@quorate/runtime';
import { ASIDE_MS, isWoken, type Lines } from '../wait-lists.js';
import { read, type Row, rowOf } from './memory-rows.js';
import { PRIORITIES } from '../queues.js';

/** The lines of the store with these rows. */
export function memoryLines(rows: ReadonlyMap<string, Row>, runtime: Runtime): Lines {
  return {
    names: () => Promise.resolve([...new Set([...rows.values()].flatMap((row) => lineOf(row) ?? []))]),
    due({ name, version }, end, limit) {
      const nowMs = runtime.now();
      const due = [...rows.values()]
        .filter((row) => row.definition === name && row.version === version)
        .filter(({ endedMs, owner }) => (endedMs ?? owner) === undefined)
        .filter(({ nextRunMs, deadlineMs = Infinity }) => nextRunMs <= nowMs && deadlineMs > nowMs)
        .sort((a, b) => a.nextRunMs - b.nextRunMs);
      if (end === 'newest') due.reverse();
      const chosen = PRIORITIES.flatMap((lane) =>
        due.filter(({ priority }) => priority === lane).slice(0, limit),
      );
      return Promise.resolve(
        chosen.map((row) => ({
          ...read(row),
          fence: row.fence,
          createdMs: row.createdMs,
          characters: row.input.length,
        })),
      );
    },
    join(tasks, owner) {
      const joined: string[] = [];
      for (const { id, mark, fence, mailCount, line, dueMs = 0 } of tasks) {
        const row = rowOf(rows, id, mark);
        if (
          row?.fence !== fence ||
          row.mailCount !== mailCount ||
          row.owner !== owner ||
          row.endedMs !== undefined
        )
          continue;
        if (owner !== undefined) row.attempts--;
        row.owner = undefined;
        row.aside = { line, fence, dueMs: Math.max(row.createdMs, Math.min(dueMs, runtime.now())) };
        row.deadlineMs ??= runtime.now() + row.limitMs;
        setWait(row, 'limit', Math.min(row.deadlineMs, runtime.now() + ASIDE_MS));
        joined.push(id);
      }
      return Promise.resolve(joined);
    },
    wake: (turns) =>
      Promise.resolve(
        turns.map(({ line, count }) => {
          const all = [...rows.values()]
            .filter((row) => lineOf(row) === line)
            .sort(
              (a, b) =>
                b.priority - a.priority || Number(a.aside?.dueMs) - Number(b.aside?.dueMs) || a.seq - b.seq,
            );
          const heads = all.slice(0, count);
          const aside = heads.filter((row) => !isWoken(read(row)));
          for (const row of aside) setWait(row, 'woken', Math.min(row.nextRunMs, runtime.now()));
          return {
            waiting: all.length,
            first: all[0]?.id,
            heads: heads.map(({ id }) => id),
            hasWoken: aside.length > 0,
          };
        }),
      ),
  };
}

function lineOf({ aside, fence }: Row): string | undefined {
  return aside?.fence === fence ? aside.line : undefined;
}

function setWait(row: Row, waitsFor: 'limit' | 'woken', untilMs: number): void {
  row.state = JSON.stringify({ ...(JSON.parse(row.state) as object), waitsFor });
  row.nextRunMs = untilMs;
}
