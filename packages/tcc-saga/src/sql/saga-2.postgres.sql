alter table saga_instance
  -- For a definition with a limit: 1 while the saga waits for its turn, 0 once it has it; and the key that it counts under.
  add column queued smallint,
  add column limit_key text,
  -- 1 if a child saga has ended since the last claim.
  add column nudged smallint not null default 0;

create index saga_instance_queue on saga_instance (queued, definition, limit_key, created_at)
  where queued is not null and ended_at is null;

-- The older step records of a long saga. Pages are appended, and `state` says how many count.
create table saga_instance_page (
  id text not null references saga_instance (id) on delete cascade,
  page integer not null,
  steps text not null,
  primary key (id, page)
);

-- One row for each definition with a limit. Its lock lets one process at a time admit sagas.
create table saga_instance_gate (
  definition text primary key,
  -- The key that was served last.
  last_key text not null
);
