-- One row per TCC or saga with its whole durable state, so that every move is one fenced write of one row.
create table saga_instance (
  id text primary key,
  definition text not null,
  version integer not null,
  -- The graph of a saga's steps when it began; empty for a TCC.
  shape text not null,
  status text not null check (status in (
    'trying', 'confirming', 'cancelling', 'confirmed', 'cancelled',
    'running', 'compensating', 'stuck', 'completed', 'compensated'
  )),
  -- Why it turned back, such as 'refused' or 'deadline'.
  reason text,
  -- json, not jsonb: kept as it was given, and \u0000 is allowed.
  input json not null,
  -- What is known of the branches of a TCC, or the steps of a saga.
  state json not null,
  -- The last error of the instance as a whole, such as that of a hook.
  error text,
  dedupe_key text,
  deadline_ms double precision not null,
  -- Null until the first claim, where the instance began in a transaction of the caller's: only then it is committed.
  deadline_at timestamptz,
  -- From when on any coordinator may take it: the due time of its next attempt, or while one works on it the end of
  -- that lease.
  next_run_at timestamptz not null,
  lease_owner text,
  -- Counts claims. Every write names it, so that a coordinator that lost its lease changes nothing.
  fence bigint not null,
  -- Rounds begun in the present phase.
  attempts integer not null,
  -- Signals and orders from outside, each a line of JSON, and their number. No write of a coordinator touches them.
  mail text not null default '',
  mail_count integer not null default 0,
  created_at timestamptz not null default clock_timestamp(),
  decided_at timestamptz,
  ended_at timestamptz,
  constraint saga_instance_dedupe unique (definition, dedupe_key)
);

create index saga_instance_due on saga_instance (next_run_at) where ended_at is null;
create index saga_instance_ended on saga_instance (ended_at) where ended_at is not null;
