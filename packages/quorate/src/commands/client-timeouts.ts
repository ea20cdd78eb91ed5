/** Checks the settings without which a client keeps a silent connection. They are in the service's code, not on a server. */
import type { Dialect } from '@quorate/sql';
import { type Finding, finding } from './checks.js';
import { type ExportedClient, read } from './exported-clients.js';

interface ClientKind {
  /** A member that only this kind has. */
  readonly mark: string;
  /** The path from the client to its setting. */
  readonly setting: string;
  readonly advice: string;
}

const PG = 'give a Pool of pg connectionTimeoutMillis: 20_000';
const MYSQL = 'give a pool of mysql2 connectTimeout: 20_000';
const MONGODB = 'give a MongoClient socketTimeoutMS: 60_000';
const REDIS = 'give ioredis socketTimeout: 5_000';

const KINDS: readonly ClientKind[] = [
  { mark: 'totalCount', setting: 'options.connectionTimeoutMillis', advice: PG },
  {
    mark: 'pool.getConnection',
    setting: 'pool.config.connectionConfig.connectTimeout',
    advice: MYSQL,
  },
  { mark: 'getConnection', setting: 'config.connectionConfig.connectTimeout', advice: MYSQL },
  {
    mark: 'slots',
    setting: 'options.redisOptions.socketTimeout',
    advice: `${REDIS} in redisOptions`,
  },
  { mark: 'defineCommand', setting: 'options.socketTimeout', advice: REDIS },
  { mark: 'options.hosts', setting: 'options.socketTimeoutMS', advice: MONGODB },
];

/** The finding without `--clients`. */
export function uncheckedClients(kind: Dialect | 'mongodb'): Finding {
  const ofDatabase = { postgres: [PG], mysql: [MYSQL], mongodb: [MONGODB], sqlite: [] }[kind];
  return finding(
    'not checked: they are set in your code',
    'note',
    `${[...ofDatabase, REDIS].join(', and ')}; --clients FILE checks them`,
  );
}

/** The finding for those of `clients` that need a time-out. */
export function clientTimeouts(clients: readonly ExportedClient[]): Finding {
  const [found, advice] = [[] as string[], new Set<string>()];
  for (const { name, client } of clients) {
    const kind = KINDS.find(({ mark }) => read(client, mark) !== undefined);
    if (kind === undefined) continue;
    const ms = Number(read(client, kind.setting));
    found.push(`${name} has ${ms > 0 ? `${String(ms)} ms` : 'none'}`);
    if (!(ms > 0)) advice.add(kind.advice);
  }
  return finding(
    found.join(', ') || 'no client needs one',
    advice.size === 0 ? 'ok' : 'fail',
    `${[...advice].join(', and ')}: otherwise a silent connection is not replaced after a failover`,
  );
}
