import type { MigrationSet } from '@quorate/sql';
import { LIMIT_TABLE } from '@quorate/sql/internal';
import { sql } from './sql.gen.js';

/** The coordinator's table `saga_instance`, and those that belong to it: `migrate(db, tccSagaSchema)`. */
export const tccSagaSchema: MigrationSet = {
  name: 'quorate_tcc_saga',
  migrations: [
    {
      id: 1,
      name: 'saga_instance',
      sql: {
        postgres: sql['saga-1.postgres'],
        mysql: sql['saga-1.mysql'],
        sqlite: sql['saga-1.sqlite'],
      },
      earlier: [
        {
          sql: { postgres: sql['saga-1-earlier.postgres'] },
          upgrade: { postgres: sql['saga-1-upgrade.postgres'] },
        },
      ],
    },
    {
      id: 2,
      name: 'pages of steps, queues of limited sagas',
      sql: {
        postgres: sql['saga-2.postgres'],
        mysql: sql['saga-2.mysql'],
        sqlite: sql['saga-2.sqlite'],
      },
    },
    { id: 3, name: 'rate limits', sql: LIMIT_TABLE },
    {
      id: 4,
      name: 'writes with a kept plan',
      sql: { postgres: sql['saga-4.postgres'], mysql: 'do 0', sqlite: 'select 1' },
    },
    {
      id: 5,
      name: 'labels and progress',
      sql: {
        postgres: sql['saga-5.postgres'],
        mysql: sql['saga-5.mysql'],
        sqlite: sql['saga-5.sqlite'],
      },
    },
    {
      id: 6,
      name: 'how far sagas were pruned',
      sql: {
        postgres: sql['saga-6.postgres'],
        mysql: sql['saga-6.mysql'],
        sqlite: sql['saga-6.sqlite'],
      },
    },
    {
      id: 7,
      name: 'priorities and pauses of tasks',
      sql: {
        postgres: sql['saga-7.postgres'],
        mysql: sql['saga-7.mysql'],
        sqlite: sql['saga-7.sqlite'],
      },
    },
    {
      id: 8,
      name: 'indexes by definition and priority',
      sql: {
        postgres: sql['saga-8.postgres'],
        mysql: sql['saga-8.mysql'],
        sqlite: sql['saga-8.sqlite'],
      },
    },
    {
      id: 9,
      name: 'reports of coordinators, counts of failures',
      sql: { postgres: sql['saga-9'], mysql: sql['saga-9.mysql'], sqlite: sql['saga-9'] },
    },
    {
      id: 10,
      name: 'how far tasks were deleted',
      sql: { postgres: sql['saga-10'], mysql: sql['saga-10.mysql'], sqlite: sql['saga-10'] },
    },
    {
      id: 11,
      name: 'pages and order of tasks',
      sql: { postgres: sql['saga-11.postgres'], mysql: sql['saga-11.mysql'], sqlite: sql['saga-11.sqlite'] },
    },
    {
      id: 12,
      name: 'claims with a kept plan',
      sql: { postgres: sql['saga-12.postgres'], mysql: 'do 0', sqlite: 'select 1' },
    },
    {
      id: 13,
      name: 'lines of tasks whose key is full',
      sql: { postgres: sql['saga-13.postgres'], mysql: sql['saga-13.mysql'], sqlite: sql['saga-13.sqlite'] },
    },
    {
      id: 14,
      name: 'index of the lines',
      sql: { postgres: sql['saga-14.postgres'], mysql: sql['saga-14.mysql'], sqlite: sql['saga-14.sqlite'] },
    },
    {
      id: 15,
      name: 'due times in lines',
      sql: { postgres: sql['saga-15.postgres'], mysql: sql['saga-15.mysql'], sqlite: sql['saga-15.sqlite'] },
    },
    {
      id: 16,
      name: 'index of the lines by due time',
      sql: { postgres: sql['saga-16.postgres'], mysql: sql['saga-16.mysql'], sqlite: sql['saga-16.sqlite'] },
    },
    {
      id: 17,
      name: 'ends and claims in one function',
      sql: { postgres: sql['saga-17.postgres'], mysql: 'do 0', sqlite: 'select 1' },
    },
    {
      id: 18,
      name: 'id of the database',
      sql: { postgres: sql['saga-18.postgres'], mysql: sql['saga-18.mysql'], sqlite: sql['saga-18.sqlite'] },
    },
    {
      id: 19,
      name: 'plans for PostgreSQL 19',
      sql: { postgres: sql['saga-19.postgres'], mysql: 'do 0', sqlite: 'select 1' },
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
        postgres: sql['barrier-1.postgres'],
        mysql: sql['barrier-1.mysql'],
        sqlite: sql['barrier-1.sqlite'],
      },
      earlier: [
        {
          sql: { postgres: sql['barrier-1-earlier.postgres'], mysql: sql['barrier-1-earlier.mysql'] },
          upgrade: { postgres: sql['barrier-1-upgrade.postgres'], mysql: sql['barrier-1-upgrade.mysql'] },
        },
      ],
    },
    {
      id: 2,
      name: 'stamps of calls',
      sql: {
        postgres: sql['barrier-2.postgres'],
        mysql: sql['barrier-2.mysql'],
        sqlite: sql['barrier-2.sqlite'],
      },
    },
  ],
};
