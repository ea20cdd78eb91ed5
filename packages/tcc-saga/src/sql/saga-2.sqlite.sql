-- As in PostgreSQL; see there.
alter table saga_instance add column queued integer;
alter table saga_instance add column limit_key text;
alter table saga_instance add column nudged integer not null default 0;

create index saga_instance_queue on saga_instance (queued, definition, limit_key, created_ms)
  where queued is not null and ended_ms is null;

create table saga_instance_page (
  id text not null references saga_instance (id) on delete cascade,
  page integer not null,
  steps text not null,
  primary key (id, page)
);

create table saga_instance_gate (
  definition text primary key,
  last_key text not null
);
