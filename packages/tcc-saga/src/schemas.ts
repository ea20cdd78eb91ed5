import type { MigrationSet } from '@quorate/sql';
import { sql } from './sql.gen.js';

/** The coordinator's table `saga_instance`: `migrate(db, tccSagaSchema)`. */
export const tccSagaSchema: MigrationSet = {
  name: 'quorate_tcc_saga',
  migrations: [
    {
      id: 1,
      name: 'saga_instance',
      sql: {
        postgres: sql['001-saga-postgres'],
        mysql: sql['001-saga-mysql'],
        sqlite: sql['001-saga-sqlite'],
      },
      earlier: [
        {
          sql: { postgres: sql['001-saga-earlier-postgres'] },
          upgrade: { postgres: sql['001-saga-upgrade-postgres'] },
        },
      ],
    },
  ],
};

/** The table `tx_barrier` in each participant's database: `migrate(db, barrierSchema)`. */
export const barrierSchema: MigrationSet = {
  name: 'quorate_barrier',
  migrations: [
    {
      id: 1,
      name: 'tx_barrier',
      sql: {
        postgres: sql['001-barrier-postgres'],
        mysql: sql['001-barrier-mysql'],
        sqlite: sql['001-barrier-sqlite'],
      },
      earlier: [
        {
          sql: { postgres: sql['001-barrier-earlier-postgres'], mysql: sql['001-barrier-earlier-mysql'] },
          upgrade: { postgres: sql['001-barrier-upgrade-postgres'], mysql: sql['001-barrier-upgrade-mysql'] },
        },
      ],
    },
  ],
};
