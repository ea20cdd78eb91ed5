-- See outbox-6.postgres.sql.
create table outbox_published (
  seq integer primary key autoincrement,
  priority integer not null,
  id text not null,
  topic text not null,
  key text not null,
  payload text not null,
  headers text not null,
  created_at integer not null,
  published_at integer not null
);
create index outbox_published_age on outbox_published (published_at)
