// The panels that one database can fill, for `quorate()` and for `quorate inspect`.
import type { Locks } from '@quorate/distributed-lock';
import type { Panel } from '@quorate/inspector';
import { trialPanel, type TrialSources } from '@quorate/inspector/config';
import { type ConsumerGroup, groupPanel } from '@quorate/inspector/groups';
import { jobPanel, schedulePanel } from '@quorate/inspector/jobs';
import { lockPanel } from '@quorate/inspector/locks';
import { outboxPanel } from '@quorate/inspector/outbox';
import { sagaPanel } from '@quorate/inspector/sagas';
import { transactionPanel } from '@quorate/inspector/transactions';
import type { Broker } from '@quorate/brokers';
import { findMessages, type JobAdmin, jobAdmin, type ScheduleAdmin, topicAdmin } from '@quorate/outbox';
import type { QueueSource, Runtime } from '@quorate/runtime';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { boundedDatabase, qualify, textOf } from '@quorate/sql/internal';
import type { Coordinator } from '@quorate/tcc-saga';
import type { AnyDatabase } from './any-database.js';
import { storesOf } from './own-stores.js';
import { queuePanel } from './queue-panel.js';
import { RETENTION_JOB } from './retention.js';
import { isSessionDatabase } from './session-database.js';

/** The parts whose tables are there. */
export interface Shown {
  readonly db: AnyDatabase;
  readonly runtime: Runtime;
  readonly hasOutbox: boolean;
  readonly queues: QueueSource;
  /** @defaultValue those of the tables, if there is an outbox */
  readonly jobs?: JobAdmin;
  readonly schedules: Omit<ScheduleAdmin, 'set'> | undefined;
  readonly coordinator: Coordinator | undefined;
  readonly locks: Locks | undefined;
  /** Whether `locks` are lease rows of `db`, whose keys can be listed. */
  readonly hasLeaseRows: boolean;
  /** @defaultValue on PostgreSQL, the queue in `db` */
  readonly broker?: Broker | undefined;
  /** False if this process handles no events, or has no sagas. The part then gets a tab only if its tables have rows. */
  readonly hasRelay?: boolean;
  readonly hasSagas?: boolean;
}

const LIMITS = { statementTimeoutMs: 10_000, idleTimeoutMs: 10_000 };

/** Sagas, outbox, jobs, queues and locks; transactions in doubt; on PostgreSQL also the groups of its queue, and trials. */
export function databasePanels(shown: Shown): Panel[] {
  const { db, runtime, hasOutbox, jobs, coordinator, locks, hasLeaseRows, broker } = shown;
  const panels: Panel[] = [];
  if (coordinator !== undefined)
    panels.push({
      ...sagaPanel(coordinator),
      isUsed: async () => shown.hasSagas !== false || (await coordinator.list({ limit: 1 })).length > 0,
    });
  if (hasOutbox) {
    const tables = isSessionDatabase(db) ? db : boundedDatabase(db, LIMITS);
    const admin = jobs ?? jobAdmin(db);
    panels.push(
      {
        ...outboxPanel(tables, { runtime }),
        isUsed: async () => shown.hasRelay !== false || (await findMessages(tables, { limit: 1 })).length > 0,
      },
      {
        ...jobPanel(admin),
        isUsed: async () => (await admin.list()).some(({ name }) => name !== RETENTION_JOB),
      },
    );
  }
  if (hasOutbox || coordinator !== undefined)
    panels.push(queuePanel(shown.queues, topicAdmin(db), coordinator));
  if (shown.schedules !== undefined) panels.push(usedIfFilled(schedulePanel(shown.schedules)));
  if (broker !== undefined) panels.push(usedIfFilled(groupPanel(broker)));
  if (isSessionDatabase(db)) {
    const discover = (): Promise<string[]> => storesOf(db).heldKeys();
    if (locks !== undefined) panels.push(lockPanel(locks, { runtime, ...(hasLeaseRows && { discover }) }));
    return panels;
  }
  const bounded = boundedDatabase(db, LIMITS);
  const server = db as SqlDatabase;
  if (db.dialect === 'postgres' && broker === undefined)
    panels.push(
      usedIfFilled(
        groupPanel({ group: groupsOnDemand(server, runtime), groups: () => queueGroups(bounded) }),
      ),
    );
  if (locks !== undefined)
    panels.push(lockPanel(locks, { runtime, ...(hasLeaseRows && { discover: () => heldKeys(bounded) }) }));
  if (db.dialect !== 'sqlite')
    panels.push(usedIfFilled(transactionPanel([bounded as SqlDatabase], { runtime })));
  if (db.dialect === 'postgres')
    panels.push(usedIfFilled(trialPanel(() => configurations(server, bounded, runtime))));
  return panels;
}

function usedIfFilled(panel: Panel): Panel {
  return { ...panel, isUsed: async () => (await panel.read({ after: undefined, limit: 1 })).rows.length > 0 };
}

/** Asks first, because a statement that fails at each refresh would fill the server's log. */
async function hasTable(db: SqlDatabase<Dialect>, name: string): Promise<boolean> {
  const { rows } = await db.query('select 1 where to_regclass($1) is not null', [
    qualify('postgres', db.quorateSchema, name),
  ]);
  return rows.length > 0;
}

/** The groups of the PostgreSQL broker, whose code is loaded at the first call. */
function groupsOnDemand(db: SqlDatabase, runtime: Runtime): Broker['group'] {
  let broker: Broker | undefined;
  return (name) => {
    const group = async (): Promise<ReturnType<Broker['group']>> => {
      const { postgresBroker } = await import('./panel-sources.js');
      broker ??= postgresBroker(db, { runtime });
      return broker.group(name);
    };
    return {
      lag: async (topics) => (await group()).lag(topics),
      listDead: async (filter) => (await group()).listDead(filter),
      redrive: async (filter) => (await group()).redrive(filter),
      remove: async (topics, options) => (await group()).remove(topics, options),
    };
  };
}

async function queueGroups(db: SqlDatabase<Dialect>): Promise<ConsumerGroup[]> {
  if (!(await hasTable(db, 'queue_group'))) return [];
  const { rows } = await db.query<{ name: string; topics: string }>(
    'select name, json_agg(topic order by topic)::text as topics from queue_group group by name order by name',
  );
  return rows.map(({ name, topics }) => ({ name, topics: JSON.parse(topics) as string[] }));
}

async function heldKeys(db: SqlDatabase<Dialect>): Promise<string[]> {
  const key = db.dialect === 'postgres' ? `encode(l.key, 'hex')` : 'hex(l.key)';
  const { rows } = await db.query<{ hex: string | Uint8Array }>(
    `select ${key} as hex from quorate_lock as l where state <> '' order by changed_at desc limit 50`,
  );
  return rows.map(({ hex }) => Buffer.from(textOf(hex), 'hex').toString());
}

async function configurations(
  db: SqlDatabase,
  bounded: SqlDatabase<Dialect>,
  runtime: Runtime,
): Promise<TrialSources> {
  if (!(await hasTable(bounded, 'config_entry'))) return {};
  const { rows } = await bounded.query<{ namespace: string }>(
    `select split_part(key, '/', 2) as namespace from config_entry where key ~ '^config/[^/]+/release$' order by key`,
  );
  const { postgresBackend, storedReleases } = await import('./panel-sources.js');
  const backend = postgresBackend(db, { runtime });
  return Object.fromEntries(
    rows.map(({ namespace }) => [namespace, storedReleases(backend, namespace, runtime)]),
  );
}
