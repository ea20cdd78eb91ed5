// PostgreSQL, MySQL, MongoDB and etcd.
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import {
  type Instance,
  startEtcdMembers,
  startMongoReplicaSet,
  startStandby,
  withMongo,
} from '@quorate/testing';
import { Etcd3 } from 'etcd3';
import { type Document, MongoClient } from 'mongodb';
import { createConnection, createPool } from 'mysql2/promise';
import pg from 'pg';
import type { Row, Site } from '../silence/row.js';
import { addressOf } from './clients.js';
import type { Backend, Scenario, Place, Setup, Trouble } from './contract.js';
import { away, inTurn, LONG_MS } from './scenarios.js';
import { frontOf } from './front.js';
import { eventually, ownServer } from './servers.js';

type Defer = Site['defer'];

/** A scenario in which the servers answer, and refuse work. */
function refusing(
  name: string,
  refuse: (isRefusing: boolean) => Promise<unknown>,
  trouble: Trouble,
): Scenario {
  return {
    name,
    async run({ outlast }) {
      await refuse(true);
      await outlast(LONG_MS, trouble);
      await refuse(false);
    },
  };
}

function setupsOf<Options>(
  all: Record<string, Options>,
  place: (options: Options, row: Row, name: string) => Place | Promise<Place>,
): Setup[] {
  return Object.entries(all).map(([setup, options]) => ({
    name: setup,
    place: (row, name) => place(options, row, name),
  }));
}

const PG_SETTINGS = { max_connections: '1000', max_prepared_transactions: '64' };
const PG_POOLS: Record<string, pg.PoolConfig> = {
  manual: { connectionTimeoutMillis: 20_000 },
  production: { max: 20, idleTimeoutMillis: 30_000, connectionTimeoutMillis: 10_000, maxLifetimeSeconds: 60 },
};
/** The test's own client still writes while the server is read-only by default, so that work keeps arriving. */
const WRITING = `options=${encodeURIComponent('-c default_transaction_read_only=off')}`;

async function onPostgres({ url }: Pick<Instance, 'url'>, ...statements: string[]): Promise<void> {
  const client = new pg.Client({ connectionString: `${url}?${WRITING}` });
  await client.connect();
  for (const statement of statements) await client.query(statement);
  await client.end();
}

async function pgPlace(server: { readonly url: string }, name: string, options: pg.PoolConfig, defer: Defer) {
  await onPostgres(server, `create database ${name}`);
  const url = server.url.replace(/postgres$/, name);
  const directUrl = `${url}?${WRITING}`;
  const pool = new pg.Pool({ ...options, connectionString: url });
  const direct = new pg.Pool({ connectionString: directUrl, max: 3 });
  defer(() => void Promise.allSettled([pool.end(), direct.end()]));
  const [db, directDb] = [pgDatabase(pool), pgDatabase(direct)];
  return { url, directUrl, db: () => db, pgPool: () => pool, directDb: () => directDb };
}

/** The rows that read the log have slots of one name, so each needs a server of its own. */
const readsLog = ({ server, backend }: Row) => typeof server === 'function' && backend.startsWith('postgres');

function postgres(name: string, takes: Backend['takes']): Backend {
  return {
    name,
    takes,
    start(defer) {
      const servers: Instance[] = [];
      const another = async () => {
        const server = await ownServer('postgres', defer, PG_SETTINGS);
        servers.push(server);
        return server;
      };
      let shared: Promise<Instance> | undefined;
      const readOnly = (isOn: boolean) =>
        Promise.all(
          servers.map((server) =>
            onPostgres(
              server,
              `alter system set default_transaction_read_only = ${isOn}`,
              'select pg_reload_conf()',
            ),
          ),
        );
      return Promise.resolve({
        setups: setupsOf(PG_POOLS, async (options, row, database) =>
          pgPlace(await (readsLog(row) ? another() : (shared ??= another())), database, options, defer),
        ),
        scenarios: [away(servers, /ECONNREFUSED/), refusing('read-only', readOnly, { cause: /read-only/ })],
      });
    },
  };
}

const postgresWithStandby: Backend = {
  name: 'postgres with a standby',
  takes: ({ server }) => server === 'postgres',
  async start(defer) {
    const primary = await ownServer('postgres', defer, PG_SETTINGS);
    const front = await frontOf(primary, defer);
    const url = primary.url.replace(String(primary.port), String(front.port));
    const switchover: Scenario = {
      name: 'switched over',
      async run({ outlast }) {
        const standby = await startStandby(primary, PG_SETTINGS);
        defer(() => standby.stop());
        await eventually(() =>
          onPostgres(primary, "select 1 / count(*) from pg_stat_replication where state = 'streaming'"),
        );
        // A primary that stops in order sends its whole log first.
        await primary.shutDown();
        front.leadTo(standby);
        await outlast(10_000, { cause: /read-only|recovery|standby|replica/ });
        await onPostgres(standby, 'select pg_promote()');
      },
    };
    return {
      setups: setupsOf(PG_POOLS, (options, _row, name) => pgPlace({ url }, name, options, defer)),
      scenarios: [switchover],
    };
  },
};

const MYSQL_POOLS = {
  manual: { connectTimeout: 20_000 },
  production: {
    connectionLimit: 10,
    maxIdle: 5,
    idleTimeout: 60_000,
    enableKeepAlive: true,
    keepAliveInitialDelay: 0,
  },
};

const mysql: Backend = {
  name: 'mysql',
  takes: ({ server }) => server === 'mysql',
  async start(defer) {
    const server = await ownServer('mysql', defer, { 'max-connections': '1000' });
    async function run(...statements: string[]): Promise<void> {
      const connection = await createConnection({ uri: server.url });
      for (const statement of statements) await connection.query(statement);
      await connection.end();
    }
    // The test's own client is root, which `read_only` does not concern.
    const user = "service@'127.0.0.1'";
    await run(`create user ${user}`);
    if (!server.version.includes('MariaDB')) await run(`grant xa_recover_admin on *.* to ${user}`);
    const setups = setupsOf(MYSQL_POOLS, async (options, _row, name) => {
      await run(`create database ${name}`, `grant all on ${name}.* to ${user}`);
      const directUrl = server.url.replace(/mysql$/, name);
      const url = directUrl.replace('root', 'service');
      const [pool, direct] = [createPool({ ...options, uri: url }), createPool({ uri: directUrl })];
      defer(() => void Promise.allSettled([pool.end(), direct.end()]));
      const [db, directDb] = [mysqlDatabase(pool), mysqlDatabase(direct)];
      return { url, directUrl, db: () => db, directDb: () => directDb };
    });
    const readOnly = (isOn: boolean) => run(`set global read_only = ${isOn}`);
    return {
      setups,
      scenarios: [away([server], /ECONNREFUSED/), refusing('read-only', readOnly, { cause: /read.only/ })],
    };
  },
};

const MONGODB_CLIENTS = {
  manual: {},
  production: {
    maxPoolSize: 20,
    minPoolSize: 2,
    maxIdleTimeMS: 60_000,
    serverSelectionTimeoutMS: 5_000,
    w: 'majority',
  },
} as const;

function mongodbSetups(url: string): Setup[] {
  return setupsOf(MONGODB_CLIENTS, (options, _row, name) => {
    const create = () => new MongoClient(url.replace('/test?', `/${name}?`), options);
    return { url: addressOf(create), directUrl: addressOf(create) };
  });
}

const onMongodb = ({ url }: Instance, command: Document) =>
  withMongo(url, (client) => client.db('admin').command(command));

const mongodb: Backend = {
  name: 'mongodb',
  takes: ({ backend }) => backend === 'mongodb',
  async start(defer) {
    const server = await ownServer('mongodb', defer);
    const stepDown = (isDown: boolean) =>
      onMongodb(server, isDown ? { replSetStepDown: 600, force: true } : { replSetFreeze: 0 });
    return {
      setups: mongodbSetups(server.url),
      scenarios: [
        // A relay's renewal of limits ends at a deadline of its own, while the driver looks for a server.
        away([server], /ECONNREFUSED|finds no primary|renewing the slots of limits did not finish/),
        refusing('no primary', stepDown, { cause: /not primary|primary/i }),
      ],
    };
  },
};

const mongodbSet: Backend = {
  name: 'mongodb replica set',
  takes: mongodb.takes,
  async start(defer) {
    const set = await startMongoReplicaSet();
    defer(() => set[Symbol.asyncDispose]());
    async function handOver(member: Instance): Promise<void> {
      if ((await set.primary()) === member)
        await eventually(() => onMongodb(member, { replSetStepDown: 20 }));
    }
    return { setups: mongodbSetups(set.url), scenarios: [inTurn(set.members, handOver)] };
  },
};

const ETCD_CLIENTS = {
  manual: {},
  production: { grpcOptions: { 'grpc.keepalive_time_ms': 10_000, 'grpc.keepalive_timeout_ms': 5_000 } },
};

function etcd(name: string, size: number): Backend {
  return {
    name,
    takes: ({ server }) => server === 'etcd',
    async start(defer) {
      const members = await startEtcdMembers(size);
      defer(() => Promise.all(members.map((member) => member.stop())));
      const create = (options: object) => {
        const client = new Etcd3({ hosts: members.map(({ url }) => url), ...options });
        defer(() => client.close());
        return client;
      };
      const setups = setupsOf(ETCD_CLIENTS, (options) => ({
        url: addressOf(() => create(options)),
        directUrl: addressOf(() => create(options)),
      }));
      const { maintenance } = create({});
      async function alarm(isOn: boolean): Promise<void> {
        const { member_id: memberID } = (await maintenance.status()).header;
        await maintenance.alarm({ action: isOn ? 'Activate' : 'Deactivate', alarm: 'Nospace', memberID });
      }
      const alone = [
        refusing('space alarm', alarm, { cause: /space exceeded|alarm for space/ }),
        away(members, /UNAVAILABLE|ECONNREFUSED|circuit breaker/i),
      ];
      return { setups, scenarios: size === 1 ? alone : [inTurn(members)] };
    },
  };
}

export const DATABASES: readonly Backend[] = [
  postgres('postgres', ({ server }) => server === 'postgres'),
  postgres('postgres log', readsLog),
  postgresWithStandby,
  mysql,
  mongodb,
  mongodbSet,
  etcd('etcd', 1),
  etcd('etcd cluster', 3),
];
