-- Schedules that are set at run time. Times are milliseconds since the Unix epoch.
create table outbox_recurring (
  id text collate "C" primary key,
  -- Null while it is paused, or has no further tick.
  due_at bigint,
  -- The time of the next attempt at a tick that could not be started; otherwise 0.
  retry_at bigint not null default 0,
  -- The name of the saga that it begins; empty for an event.
  saga text not null default '',
  -- JSON: the next tick and the last ones, and the event or the saga's input.
  state text not null,
  target text
);

create index outbox_recurring_due on outbox_recurring (due_at, id)
