import { join } from 'node:path';
import { askBroker } from './broker.js';
import { withPostgres } from './fresh-database.js';
import { type Instance, type InstanceOptions, startInstance } from './instance.js';
import { postgres } from './services/postgres.js';
import { ServiceUnavailableError, sourceOf } from './source.js';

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
  return startInstance(
    {
      ...postgres,
      plan: (setup) => ({
        ...postgres.plan(setup),
        initialise: [
          {
            command: join(setup.program, 'pg_basebackup'),
            args: ['-d', primary.url, '-D', join(setup.folder, 'data'), '-R', '-c', 'fast', '--no-sync'],
          },
        ],
      }),
    },
    source,
    { settings: { ...rows[0], ...settings } },
  );
}
