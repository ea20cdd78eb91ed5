/** The census of a table. It steps through an index from each definition to the next, and counts each up to the cap. */
import { MAX_QUEUES, QUEUE_CAP } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { NOW_MS, sqlWorkerReports, textOf, unprepared, withSchema } from '@quorate/sql/internal';
import type { Census, InstanceGroup } from './census.js';
import { ask } from './housekeeping.js';
import { PRIORITIES } from './queues.js';
import { inBothFormats, UNSTORABLE } from './store.js';

type Text = string | Uint8Array;
type Flags = 'stuck' | 'due' | 'held' | 'waits' | 'failed';

const PORTABLE = {
  open: 'ended_ms is null',
  isReady: 'ended_ms is null',
  due: 'next_run_ms',
  created: 'created_ms',
};
const DIALECTS = {
  postgres: {
    open: 'ended_at is null',
    // The predicate of the index `saga_instance_ready`.
    isReady: 'coalesce(ended_at is null, true)',
    due: 'next_run_at',
    created: 'created_at',
    now: 'statement_timestamp()',
  },
  mysql: { ...PORTABLE, now: NOW_MS.mysql },
  sqlite: { ...PORTABLE, now: NOW_MS.sqlite },
};

const flag = (condition: string): string => `case when ${condition} then 1 else 0 end`;

/** The census of a database with deadlines. */
export function sqlCensus(db: SqlDatabase<Dialect>): Census {
  const { open, isReady, due, created, now } = DIALECTS[db.dialect];
  const msOf = (time: string): string =>
    db.dialect === 'postgres' ? `date_part('epoch', ${time}) * 1000` : time;
  const select = async <Row>(text: string, ...values: (string | number)[]): Promise<readonly Row[]> =>
    (await withSchema('tccSagaSchema', () => ask<Row>(db, text, ...values))).rows;

  /** The definitions of the rows that meet a condition. */
  async function definitions(condition: string): Promise<string[]> {
    const names: string[] = [];
    while (names.length < MAX_QUEUES) {
      const [row] = await select<{ definition: Text }>(
        `select definition from saga_instance where ${condition} and definition > ? order by definition limit 1`,
        names.at(-1) ?? '',
      );
      if (row === undefined) break;
      names.push(textOf(row.definition));
    }
    return names;
  }

  async function versionAfter(definition: string, version: number): Promise<number | undefined> {
    const [row] = await select<{ version: unknown }>(
      `select version from saga_instance where ${isReady} and definition = ? and version > ? order by version limit 1`,
      ...[definition, version],
    );
    return row && Number(row.version);
  }

  /** Those that are due and those that are not have a cap each, or a backlog would hide the running ones. */
  async function groups(definition: string, version: number): Promise<InstanceGroup[]> {
    const ranges = ['<=', '>'].flatMap((sign) =>
      PRIORITIES.map(
        (priority) => `select * from (
          select status, ${flag(`error like '${UNSTORABLE}%'`)} as stuck, ${flag(`${due} <= ${now}`)} as due,
            ${flag('lease_owner is not null')} as held, ${flag('queued = 1')} as waits,
            ${flag(`attempts > ${flag('lease_owner is not null')}`)} as failed, ${due} as due_at, ${created} as begun_at
          from saga_instance where ${isReady} and definition = ? and version = ? and priority = ${String(priority)} and ${due} ${sign} ${now}
          order by ${due} limit ${String(QUEUE_CAP)}
        ) as some_rows`,
      ),
    );
    const rows = await select<Record<Flags | 'n' | 'due_ms' | 'begun_ms' | 'now_ms', unknown>>(
      `select stuck, due, held, waits, failed, count(*) as n, ${msOf('min(due_at)')} as due_ms,
         ${msOf('min(begun_at)')} as begun_ms, ${NOW_MS[db.dialect]} as now_ms
       from (${ranges.join(' union all ')}) as counted where status <> 'stuck' group by stuck, due, held, waits, failed`,
      ...ranges.flatMap(() => [definition, version]),
    );
    return rows.map((row) => {
      const is = (name: Flags): boolean => Number(row[name]) === 1;
      return {
        ...{ definition, version, count: Number(row.n), hasFailed: is('failed') },
        ...{ isStuck: is('stuck'), isDue: is('due'), isHeld: is('held'), isQueued: is('waits') },
        ...{ dueMs: Number(row.due_ms), createdMs: Number(row.begun_ms), nowMs: Number(row.now_ms) },
      };
    });
  }

  return {
    reports: sqlWorkerReports(db, 'saga_instance_worker'),
    async hasWork() {
      const [row] = await select<Record<'due' | 'stuck', unknown>>(
        `select (select 1 from saga_instance where ${open} and ${due} <= ${now} order by ${due} limit 1) as due,
           (select 1 from saga_instance where status = 'stuck' order by definition limit 1) as stuck`,
      );
      return (row?.due ?? row?.stuck ?? null) !== null;
    },
    async open() {
      const all: InstanceGroup[] = [];
      for (const name of await definitions(isReady)) {
        let version = await versionAfter(name, -(2 ** 31));
        for (; version !== undefined; version = await versionAfter(name, version))
          all.push(...(await groups(name, version)));
      }
      return all;
    },
    async troubled(status) {
      const counts = new Map<string, number>();
      for (const name of await definitions(`status = '${status}'`)) {
        const [row] = await select<{ n: unknown }>(
          `select count(*) as n from (
             select reason from saga_instance where status = '${status}' and definition = ? limit ${String(QUEUE_CAP)}
           ) as counted ${status === 'stuck' ? '' : `where coalesce(reason, '') <> 'cancelled'`}`,
          name,
        );
        counts.set(name, Number(row?.n));
      }
      return counts;
    },
    async isTask(name) {
      const state = db.dialect === 'postgres' ? 'state::text' : 'state';
      const text = `select ${state} as state from saga_instance where definition = ? order by dedupe_key limit 1`;
      return (await select<{ state: Text }>(text, name)).some(
        (row) => 'task' in JSON.parse(textOf(row.state)),
      );
    },
    async dequeue(name, version) {
      const versions = inBothFormats([{ name, version }]).map((one) => String(one.version));
      const isIdle = `queued is not null and (lease_owner is null or ${due} <= ${now})`;
      const found = await select<{ id: Text }>(
        `select id from saga_instance
         where ${isReady} and definition = ? and version in (${versions.join()}) and ${isIdle} limit 1000`,
        name,
      );
      if (found.length === 0) return;
      // MySQL assigns from left to right.
      await ask(
        unprepared(db),
        `update saga_instance set ${due} = case when queued = 1 then ${created} else ${due} end, queued = null, fence = fence + 1
         where id in (${found.map(() => '?').join()}) and ${open} and ${isIdle}`,
        ...found.map(({ id }) => textOf(id)),
      );
    },
  };
}
