-- As in PostgreSQL; see there. Times are milliseconds since 1970 in the database's clock.
create table saga_instance (
  id text primary key,
  definition text not null,
  version integer not null,
  shape text not null,
  status text not null,
  reason text,
  input text not null,
  state text not null,
  error text,
  dedupe_key text,
  limit_ms integer not null,
  deadline_ms integer,
  next_run_ms integer not null,
  lease_owner text,
  fence integer not null,
  attempts integer not null,
  mail text not null default '',
  mail_count integer not null default 0,
  created_ms integer not null,
  ended_ms integer,
  unique (definition, dedupe_key)
);

create index saga_instance_due on saga_instance (next_run_ms) where ended_ms is null;
create index saga_instance_ended on saga_instance (ended_ms) where ended_ms is not null;
