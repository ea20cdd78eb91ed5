import { existsSync, readdirSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import pg from 'pg';
import { homebrewPrefixes, type ServiceDescriptor, which } from '../descriptor.js';

/**
 * The server does not wait for the disk: what was committed survives its death, which tests bring about, but not that of
 * the machine. A setting that makes the packages take another path does not belong here: a test asks for it.
 */
const SETTINGS = {
  fsync: 'off',
  full_page_writes: 'off',
  max_connections: '300',
  wal_level: 'logical',
  // A standby may be made while others write a lot.
  wal_keep_size: '256MB',
};

/** The settings for two-phase commit, which PostgreSQL has turned off by default. */
export const TWO_PHASE = { max_prepared_transactions: '64' } as const;

/** PostgreSQL with a superuser `postgres` that needs no password, on 127.0.0.1 only. */
export const postgres: ServiceDescriptor = {
  name: 'postgres',
  variable: 'DATABASE_URL',
  debianPackage: 'postgresql',
  brewFormula: 'postgresql@18',
  condaPackage: 'postgresql=18',
  unprivileged: true,
  locate: (folder) =>
    (folder === undefined ? installations() : [folder]).find(
      (one) => existsSync(join(one, 'initdb')) && existsSync(join(one, 'postgres')),
    ),
  plan: ({ program, folder, ports, settings }) => ({
    initialise: [
      {
        command: join(program, 'initdb'),
        args: [
          ...['-D', join(folder, 'data'), '-A', 'trust', '-U', 'postgres'],
          ...['--no-sync', '-E', 'UTF8', '--locale=C'],
        ],
      },
    ],
    run: {
      command: join(program, 'postgres'),
      args: [
        ...['-D', join(folder, 'data'), '-p', String(ports[0]), '-k', folder],
        ...Object.entries({ ...SETTINGS, ...settings, listen_addresses: '127.0.0.1' }).flatMap(
          ([name, value]) => ['-c', `${name}=${value}`],
        ),
      ],
    },
    // Fast shutdown: clients are disconnected rather than waited for.
    stopSignal: 'SIGINT',
    // `pool.end()` resolves before the sessions end. A fast shutdown would send them an error that nobody listens for.
    drainSignal: 'SIGTERM',
  }),
  url: (port) => `postgres://postgres@127.0.0.1:${String(port)}/postgres`,
  async probe(url) {
    const client = new pg.Client({ connectionString: url, connectionTimeoutMillis: 5_000 });
    client.on('error', () => undefined);
    try {
      await client.connect();
      const { rows } = await client.query<{ version: string }>(
        `select split_part(version(), ' ', 2) as version`,
      );
      return String(rows[0]?.version);
    } finally {
      await client.end();
    }
  },
};

/** The folders that may hold the programs. Debian and Homebrew keep theirs off the PATH, one for each version. */
export function installations(): string[] {
  const inPath = which('postgres');
  return [
    ...newestFirst('/usr/lib/postgresql', ''),
    // A link in the PATH may stand alone; initdb finds its share folder beside the real binary.
    ...(inPath === undefined ? [] : [dirname(realpathSync(inPath))]),
    ...homebrewPrefixes().flatMap((prefix) => newestFirst(join(prefix, 'opt'), 'postgresql@')),
  ];
}

function newestFirst(parent: string, prefix: string): string[] {
  return (existsSync(parent) ? readdirSync(parent) : [])
    .filter((name) => name.startsWith(prefix))
    .sort((a, b) => b.localeCompare(a, 'en', { numeric: true }))
    .map((name) => join(parent, name, 'bin'));
}
