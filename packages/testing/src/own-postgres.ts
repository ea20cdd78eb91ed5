import { identifierOption } from '@quorate/runtime';
import pg from 'pg';
import { askBroker } from './broker.js';
import { type Instance, type InstanceOptions, startInstance } from './instance.js';
import { postgres } from './services/postgres.js';
import { fetchedPostgres, ServiceUnavailableError, type Source, sourceOf, wantsNewest } from './source.js';
import { nextPostgresTemplate } from './templates.js';

/** Options of {@link startPostgres}. */
export interface PostgresOptions extends InstanceOptions {
  /** Databases to create. */
  readonly databases?: readonly string[];
  /** Whether the server is a recent release, whatever this machine has installed. */
  readonly recent?: boolean;
}

/** A PostgreSQL server of the caller's own; see {@link Instance} for the ways to control it. */
export interface OwnPostgres extends Instance {
  /** The address of a database. @defaultValue the database `postgres` */
  database(name?: string): string;
}

/**
 * Starts a PostgreSQL server on 127.0.0.1 and a free port with the programs of this machine, or with those that
 * {@link fetchedPostgres} finds. Installs nothing on the system. The server ends with this process at the latest, and
 * its data with it.
 */
export async function startPostgres({
  databases = [],
  recent = false,
  ...options
}: PostgresOptions = {}): Promise<OwnPostgres> {
  for (const name of databases) identifierOption('databases', name);
  const source = await (recent ? fetchedPostgres() : usualPostgres());
  if (source === undefined) throw new ServiceUnavailableError(postgres, 'this platform');
  const instance = await startInstance(postgres, source, { ...nextPostgresTemplate(), ...options });
  try {
    await createDatabases(instance.url, databases);
  } catch (error) {
    await instance.stop();
    throw error;
  }
  return Object.assign(instance, {
    database(name = 'postgres'): string {
      const url = new URL(instance.url);
      url.pathname = `/${encodeURIComponent(name)}`;
      return url.href;
    },
  });
}

async function usualPostgres(): Promise<Source | undefined> {
  if (wantsNewest(postgres)) return askBroker('source', 'postgres') ?? sourceOf(postgres);
  const program = postgres.locate();
  return program === undefined ? fetchedPostgres() : { kind: 'program', origin: 'local binary', program };
}

async function createDatabases(url: string, names: readonly string[]): Promise<void> {
  if (names.length === 0) return;
  const client = new pg.Client({ connectionString: url });
  await client.connect();
  try {
    for (const name of names) await client.query(`create database ${pg.escapeIdentifier(name)}`);
  } finally {
    await client.end();
  }
}
