import type { MigrationSet } from '@quorate/sql';

/** The table that keeps how far each run is, in the database of a target: `migrate(db, syncSchema)`. */
export const syncSchema: MigrationSet = {
  name: 'quorate_sync',
  migrations: [
    {
      id: 1,
      name: 'sync position',
      sql: {
        postgres: 'create table sync_position (name text primary key, position text not null)',
        mysql:
          'create table if not exists sync_position (name varbinary(255) primary key, position longtext not null) engine = InnoDB',
      },
    },
  ],
};
