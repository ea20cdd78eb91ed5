-- See outbox-13.postgres.sql.
alter table outbox_key_block add column limit_id text;
alter table outbox_key_block add column limit_rank integer;
alter table outbox_key_block add column limit_seq integer;
create index outbox_key_block_limit on outbox_key_block (topic, limit_id, limit_rank, limit_seq);

create table outbox_paused_topic (topic text primary key);

create table outbox_dedupe (
  seq integer primary key autoincrement,
  hash text not null,
  id text not null,
  state integer not null
);
create index outbox_dedupe_hash on outbox_dedupe (hash)
