-- Scheduled jobs. `state` is JSON with the next tick and the runs that have not ended; see docs/formats.md.
create table outbox_job (
  name text primary key,
  state text not null
);

-- The last runs and skipped ticks of each job. Times are milliseconds since the Unix epoch.
create table outbox_job_run (
  job text not null,
  run_number bigint not null,
  outcome text not null,
  tick_at bigint not null,
  -- Ticks in a row that were skipped for the same reason share a row.
  last_tick_at bigint not null,
  ticks bigint not null,
  by_hand integer not null,
  attempts integer not null,
  started_at bigint,
  ended_at bigint not null,
  reason text,
  primary key (job, run_number)
);

-- The inboxes whose old marks `quorate()` prunes, whichever replica uses them.
create table outbox_retained_inbox (consumer text primary key, keep_ms bigint)
