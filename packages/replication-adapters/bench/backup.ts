// A full backup beside pg_dump of the same rows: `npm run bench:backup -w @quorate/replication-adapters`.
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { backup, folderStorage } from '@quorate/replication-adapters/backup';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { systemRuntime } from '@quorate/runtime';
import { pgDatabase } from '@quorate/sql/pg';
import { isolated } from '@quorate/testing';
import { median, ratio, readable, reportTable } from '@quorate/testing/bench';
import pg from 'pg';

const ENTRIES = 100_000;
const ROUNDS = 5;
/** A value of 256 characters as a causal group stores it. */
const VALUE = Buffer.alloc(290, 'x');

const server = await isolated('postgres');
const pool = new pg.Pool({ connectionString: server.url });
const store = await sqlStore(pgDatabase(pool));
for (let after = 0; after < ENTRIES; after += 5_000) {
  const entries = Array.from({ length: 5_000 }, (_, at) => ({
    seq: after + at + 1,
    epoch: 1,
    atMs: systemRuntime.now(),
    hash: Buffer.from(systemRuntime.randomBytes(16)).toString('base64url'),
    key: `key ${String(after + at)}`,
    value: VALUE,
  }));
  await store.append({ epoch: 1, notes: '' }, after, entries);
}
await pool.query('vacuum analyze');

const folder = await mkdtemp(join(tmpdir(), 'quorate-bench-'));
const subjects: Readonly<Record<string, () => Promise<unknown>>> = {
  pg_dump: () =>
    promisify(execFile)('pg_dump', ['-t', 'quorate_entry', '-f', join(folder, 'dump.sql'), server.url]),
  backup: () => backup(store, folderStorage(join(folder, 'backup')), { full: true }),
};
const rates = new Map(Object.keys(subjects).map((name): [string, number[]] => [name, []]));
for (let round = 0; round <= ROUNDS; round++) {
  for (const [name, work] of Object.entries(subjects)) {
    const beginMs = systemRuntime.monotonic();
    await work();
    // The first round warms up.
    if (round > 0) rates.get(name)?.push((1_000 * ENTRIES) / (systemRuntime.monotonic() - beginMs));
  }
}
reportTable(
  `A full backup of ${String(ENTRIES)} entries in PostgreSQL, into a folder`,
  Object.fromEntries(
    [...rates].map(([name, rate]) => [
      name,
      {
        'entries per second': readable(median(rate)),
        'relative to the first row': readable(ratio(rate, rates.get('pg_dump') ?? [])),
      },
    ]),
  ),
);
await pool.end();
await server.stop();
await rm(folder, { recursive: true });
