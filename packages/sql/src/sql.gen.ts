// Written by `npm run generate:sql-modules` from src/sql/. Edit those files.
export const sql = {
  'limit-table.mysql': `-- See limit-table.postgres.sql.
create table if not exists quorate_limit (
  id varbinary(64) primary key,
  state mediumtext character set utf8mb4 not null,
  expires_at bigint not null
) engine = InnoDB`,
  'limit-table.postgres': `-- The use of concurrency and rate limits; see docs/formats.md. The outbox and the sagas share it, and either may create it.
create table if not exists quorate_limit (
  id text primary key,
  state text not null,
  -- From then on the row says no more than a missing one. Milliseconds since the Unix epoch.
  expires_at bigint not null
)`,
  'migration-table.mysql': `create table if not exists quorate_migration (
  name varchar(63) character set ascii not null,
  id integer not null,
  title varchar(255) not null,
  checksum char(64) character set ascii not null,
  done integer not null,
  applied_at timestamp(6) null,
  primary key (name, id)
) engine = InnoDB`,
  'migration-table.postgres': `create table {table} (
  name text not null,
  id integer not null,
  title text not null,
  checksum text not null,
  done integer not null,
  applied_at timestamptz default clock_timestamp(),
  primary key (name, id)
)`,
  'migration-table.sqlite': `create table if not exists quorate_migration (
  name text not null,
  id integer not null,
  title text not null,
  checksum text not null,
  done integer not null,
  applied_at text default current_timestamp,
  primary key (name, id)
)`,
} as const;
