import { join } from 'node:path';
import type { MongoClient } from 'mongodb';
import { type ServiceDescriptor, which } from '../descriptor.js';

/** The server's code for a member whose replica set has no configuration yet. */
const NOT_YET_INITIALIZED = 94;

/** Runs `work` with a client of its own. The driver is loaded here, so that other tests do not pay for it. */
export async function withMongo<T>(url: string, work: (client: MongoClient) => Promise<T>): Promise<T> {
  const driver = await import('mongodb');
  const client = new driver.MongoClient(url, { serverSelectionTimeoutMS: 5_000 });
  try {
    return await work(client);
  } finally {
    await client.close();
  }
}

/** The arguments that `mongod` and `mongos` share. A setting with an empty value is a flag. */
export function mongoArguments(port: number, settings: Readonly<Record<string, string>>): string[] {
  return [
    ...['--port', String(port), '--bind_ip', '127.0.0.1', '--nounixsocket', '--quiet'],
    ...['--setParameter', 'enableTestCommands=1', '--setParameter', 'diagnosticDataCollectionEnabled=false'],
    ...Object.entries(settings).map(([name, value]) => (value === '' ? `--${name}` : `--${name}=${value}`)),
  ];
}

/** One `mongod` on 127.0.0.1 that takes fail points. It is ready as soon as it answers, whatever its role. */
export const mongod: ServiceDescriptor = {
  name: 'mongodb',
  variable: 'MONGODB_URL',
  brewFormula: 'mongodb/brew/mongodb-community',
  condaPackage: 'mongodb',
  onDemand: true,
  locate: (folder) => which('mongod', folder),
  plan: ({ program, folder, ports: [port], settings }) => ({
    initialise: [{ command: 'mkdir', args: [join(folder, 'data')] }],
    run: {
      command: program,
      args: [
        ...mongoArguments(port, { wiredTigerCacheSizeGB: '0.25', ...settings }),
        ...['--dbpath', join(folder, 'data'), '--setParameter', 'shutdownTimeoutMillisForSignaledShutdown=0'],
      ],
    },
  }),
  // A direct connection stays with its address, also when that is a relay in front of the server.
  url: (port) => `mongodb://127.0.0.1:${String(port)}/test?directConnection=true`,
  probe: (url) =>
    withMongo(url, async (client) => String((await client.db('admin').command({ buildInfo: 1 }))['version'])),
};

/** A replica set of one member, the smallest MongoDB that has transactions and change streams. */
export const mongodb: ServiceDescriptor = {
  ...mongod,
  plan: (place) =>
    mongod.plan({ ...place, settings: { replSet: 'test', oplogSize: '128', ...place.settings } }),
  probe: (url) =>
    withMongo(url, async (client) => {
      const admin = client.db('admin');
      if ((await admin.command({ hello: 1 }))['isWritablePrimary'] === true) {
        return String((await admin.command({ buildInfo: 1 }))['version']);
      }
      await admin.command({ replSetGetStatus: 1 }).catch(async (error: unknown) => {
        if ((error as { code?: unknown }).code !== NOT_YET_INITIALIZED) throw error;
        await admin.command({ replSetInitiate: {} });
      });
      throw new Error('MongoDB has no primary yet');
    }),
};
