-- See outbox-12.postgres.sql.
create table outbox_job (
  name text primary key,
  state text not null
);

create table outbox_job_run (
  job text not null,
  run_number integer not null,
  outcome text not null,
  tick_at integer not null,
  last_tick_at integer not null,
  ticks integer not null,
  by_hand integer not null,
  attempts integer not null,
  started_at integer,
  ended_at integer not null,
  reason text,
  primary key (job, run_number)
);

create table outbox_retained_inbox (consumer text primary key, keep_ms bigint)
