// MongoDB in other shapes than the shared replica set of one member.
import { dirname, join } from 'node:path';
import { QuorateError, retry, systemRuntime } from '@quorate/runtime';
import { askBroker } from './broker.js';
import { type Instance, type Startable, startInstance } from './instance.js';
import { mongoArguments, mongod, withMongo } from './services/mongodb.js';
import { sourceOf } from './source.js';

/** A private replica set. */
export interface MongoReplicaSet extends AsyncDisposable {
  /** The address of the whole set. The address of a member is a direct connection. */
  readonly url: string;
  readonly members: readonly Instance[];
  /** Waits until one of these members, by default of all, is the primary. */
  primary(among?: readonly Instance[]): Promise<Instance>;
}

/** A private sharded cluster. */
export interface MongoCluster extends AsyncDisposable {
  /** The address of its `mongos`. */
  readonly url: string;
  /** The only member of each shard. The first shard is also the config server. */
  readonly shards: readonly Instance[];
}

const PATIENTLY = { attempts: 1_200, minMs: 100, maxMs: 100, jitter: 'none' } as const;

/** Starts a server without replication, which has no transactions. */
export function startMongoStandalone(): Promise<Instance> {
  return start(mongod, {});
}

/** Starts a replica set whose members notice a lost primary after `electionTimeoutMs`. */
export function startMongoReplicaSet({
  members = 3,
  electionTimeoutMs = 3_000,
  heartbeatMs = 500,
} = {}): Promise<MongoReplicaSet> {
  return startSet('set', members, {}, electionTimeoutMs, heartbeatMs);
}

/** Starts two shards of one member each, and a router. */
export async function startMongoCluster(): Promise<MongoCluster> {
  const started: AsyncDisposable[] = [];
  try {
    const config = await startSet('config', 1, { configsvr: '' });
    started.push(config);
    const second = await startSet('second', 1, { shardsvr: '' });
    started.push(second);
    const router = await start(mongos, { configdb: `config/${hostsOf(config.members)}` });
    started.push(router);
    await withMongo(router.url, async (client) => {
      await client.db('admin').command({ transitionFromDedicatedConfigServer: 1 });
      await client.db('admin').command({ addShard: `second/${hostsOf(second.members)}` });
    });
    return {
      url: router.url,
      shards: [...config.members, ...second.members],
      [Symbol.asyncDispose]: () => stopAll(started),
    };
  } catch (error) {
    await stopAll(started);
    throw error;
  }
}

const mongos: Startable = {
  ...mongod,
  plan: ({ program, ports: [port], settings }) => ({
    run: { command: join(dirname(program), 'mongos'), args: mongoArguments(port, settings) },
  }),
  url: (port) => `mongodb://127.0.0.1:${String(port)}/test`,
};

async function start(kind: Startable, settings: Readonly<Record<string, string>>): Promise<Instance> {
  const source = await (askBroker('source', 'mongodb') ?? sourceOf(mongod));
  if (source.kind !== 'program') {
    throw new QuorateError(
      'SERVICE_FAILED',
      'this test needs the programs mongod and mongos, not a container',
    );
  }
  // Its data goes with it, so a clean shutdown would only take time.
  const disposable: Startable = {
    ...kind,
    plan: (place) => ({ ...kind.plan(place), stopSignal: 'SIGKILL' }),
  };
  return startInstance(disposable, source, { settings });
}

async function startSet(
  name: string,
  size: number,
  role: Readonly<Record<string, string>>,
  electionTimeoutMillis = 10_000,
  heartbeatIntervalMillis = 500,
): Promise<MongoReplicaSet> {
  const members: Instance[] = [];
  const primary = (among: readonly Instance[] = members): Promise<Instance> =>
    retry(systemRuntime, () => Promise.any(among.map(ifPrimary)), PATIENTLY);
  try {
    while (members.length < size)
      members.push(await start(mongod, { replSet: name, oplogSize: '128', ...role }));
    const replSetInitiate = {
      _id: name,
      configsvr: 'configsvr' in role,
      members: members.map((member, _id) => ({ _id, host: hostsOf([member]) })),
      settings: { electionTimeoutMillis, heartbeatIntervalMillis },
    };
    for (const { url } of members.slice(0, 1)) {
      await withMongo(url, (client) => client.db('admin').command({ replSetInitiate }));
    }
    await primary();
  } catch (error) {
    await stopAll(members);
    throw error;
  }
  return {
    url: `mongodb://${hostsOf(members)}/test?replicaSet=${name}`,
    members,
    primary,
    [Symbol.asyncDispose]: () => stopAll(members),
  };
}

async function ifPrimary(member: Instance): Promise<Instance> {
  const hello = await withMongo(member.url, (client) => client.db('admin').command({ hello: 1 }));
  if (hello['isWritablePrimary'] !== true) throw new Error(`${member.url} is not the primary`);
  return member;
}

function hostsOf(members: readonly Instance[]): string {
  return members.map(({ port }) => `127.0.0.1:${String(port)}`).join(',');
}

async function stopAll(parts: readonly AsyncDisposable[]): Promise<void> {
  await Promise.all(parts.map(async (part) => part[Symbol.asyncDispose]()));
}
