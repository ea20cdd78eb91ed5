import { existsSync } from 'node:fs';
import { cp, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { askBroker } from './broker.js';
import { withPostgres } from './fresh-database.js';
import { type Instance, type InstanceOptions, startInstance } from './instance.js';
import { postgres } from './services/postgres.js';
import { ServiceUnavailableError, sourceOf } from './source.js';
import { Supervisor } from './supervised.js';

/** Segments of the log, slots, and files that belong to the running server or come and go. */
const NOT_COPIED = /\/(?:pg_wal\/[0-9A-F]{24}|pg_replslot\/|pgsql_tmp|pg_internal\.init|postmaster\.pid)/;

/** Starts a PostgreSQL server that follows `primary`, a server of `isolated('postgres')`, as its streaming replica. */
export async function startStandby(
  primary: Pick<Instance, 'url'>,
  settings: InstanceOptions['settings'] = {},
): Promise<Instance> {
  const source = await (askBroker('source', 'postgres') ?? sourceOf(postgres));
  if (source.kind === 'container') throw new ServiceUnavailableError(postgres, 'a replica');
  // A standby refuses to start with less than its primary has.
  const { rows } = await withPostgres(primary.url, (client) =>
    client.query<Record<string, string>>('show max_prepared_transactions'),
  );
  const pgBasebackup = join(source.program, 'pg_basebackup');
  // The build of `npm run check -- newest` has only the server, and older client programs refuse it.
  const copy = existsSync(pgBasebackup) ? undefined : await copyInBackupMode(primary.url);
  const fill = (data: string) =>
    copy === undefined
      ? { command: pgBasebackup, args: ['-d', primary.url, '-D', data, '-R', '-c', 'fast', '--no-sync'] }
      : { command: 'cp', args: ['-Rp', copy, data] };
  return startInstance(
    {
      ...postgres,
      plan: (setup) => ({ ...postgres.plan(setup), initialise: [fill(join(setup.folder, 'data'))] }),
    },
    source,
    { settings: { ...rows[0], ...settings } },
  );
}

/** Makes a standby's data folder with PostgreSQL's low-level backup functions. The standby streams the log that it needs. */
function copyInBackupMode(url: string): Promise<string> {
  return withPostgres(url, async (client) => {
    const ask = async (text: string): Promise<string> =>
      String((await client.query<[string]>({ text, rowMode: 'array' })).rows[0]?.[0]);
    const original = await ask('show data_directory');
    const { uid, gid } = await stat(original);
    const supervisor = Supervisor.shared();
    const copy = await supervisor.folder('quorate-base-backup-');
    await ask(`select pg_backup_start('standby', fast => true)`);
    await cp(original, copy, { recursive: true, filter: (path) => !NOT_COPIED.test(path) });
    const label = await ask('select labelfile from pg_backup_stop(wait_for_archive => false)');
    await writeFile(join(copy, 'backup_label'), label);
    await writeFile(join(copy, 'standby.signal'), '');
    await writeFile(join(copy, 'postgresql.auto.conf'), `primary_conninfo = '${url}'\n`, { flag: 'a' });
    await supervisor.run({ command: 'chown', args: ['-R', `${uid}:${gid}`, copy] });
    return copy;
  });
}
