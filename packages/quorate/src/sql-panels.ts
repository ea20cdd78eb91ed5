/** The panels that need SQL: transactions in doubt, and on PostgreSQL the groups of its queue and the trials of configurations. */
import type { Broker } from '@quorate/brokers';
import type { Panel } from '@quorate/inspector';
import { trialPanel, type TrialSources } from '@quorate/inspector/config';
import { type ConsumerGroup, groupPanel } from '@quorate/inspector/groups';
import { transactionPanel } from '@quorate/inspector/transactions';
import type { Runtime } from '@quorate/runtime';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { qualify } from '@quorate/sql/internal';
import { usedIfFilled } from './panels.js';

/** `ServiceStores.panelsAround` on a server. `bounded` is `db` with deadlines. */
export function serverPanels(
  {
    db,
    bounded,
    runtime,
  }: { readonly db: SqlDatabase; readonly bounded: SqlDatabase; readonly runtime: Runtime },
  locks: readonly Panel[],
  hasBroker: boolean,
): Panel[] {
  const panels = [...locks, usedIfFilled(transactionPanel([bounded], { runtime }))];
  if (db.dialect !== 'postgres') return panels;
  if (!hasBroker)
    panels.unshift(
      usedIfFilled(groupPanel({ group: groupsOnDemand(db, runtime), groups: () => queueGroups(bounded) })),
    );
  return [...panels, usedIfFilled(trialPanel(() => configurations(db, bounded, runtime)))];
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
      const { postgresBroker } = await import('@quorate/brokers/postgres');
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

async function configurations(
  db: SqlDatabase,
  bounded: SqlDatabase<Dialect>,
  runtime: Runtime,
): Promise<TrialSources> {
  if (!(await hasTable(bounded, 'config_entry'))) return {};
  const { rows } = await bounded.query<{ namespace: string }>(
    `select split_part(key, '/', 2) as namespace from config_entry where key ~ '^config/[^/]+/release$' order by key`,
  );
  const { storedReleases } = await import('@quorate/config-and-naming');
  const { postgresBackend } = await import('@quorate/config-and-naming/postgres');
  const backend = postgresBackend(db, { runtime });
  return Object.fromEntries(
    rows.map(({ namespace }) => [namespace, storedReleases(backend, namespace, runtime)]),
  );
}
