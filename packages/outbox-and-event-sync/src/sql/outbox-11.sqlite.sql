-- See outbox-11.postgres.sql.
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

create table outbox_limit (
  name text primary key,
  state text not null,
  expires_at integer not null
);

create table outbox_paused_topic (topic text primary key);

create table outbox_retained_inbox (consumer text primary key)
