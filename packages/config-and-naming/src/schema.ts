import type { MigrationSet } from '@quorate/sql';
import { sql } from './sql.gen.js';

/** The tables of `postgresBackend`: `migrate(db, configSchema)`. */
export const configSchema: MigrationSet = {
  name: 'quorate_config',
  migrations: [
    { id: 1, name: 'config', sql: { postgres: sql['config-1.postgres'] } },
    { id: 2, name: 'marks of revisions', sql: { postgres: sql['config-2.postgres'] } },
  ],
};
