-- See outbox-16.postgres.sql.
create table outbox_recurring (
  id text primary key,
  due_at integer,
  retry_at integer not null default 0,
  saga text not null default '',
  state text not null,
  target text
);

create index outbox_recurring_due on outbox_recurring (due_at, id)
