-- See outbox-13.postgres.sql.
create table if not exists outbox_paused_topic (topic varbinary(255) primary key) engine = InnoDB;

create table if not exists outbox_dedupe (
  seq bigint not null auto_increment primary key,
  hash varbinary(64) not null,
  id varbinary(255) not null,
  state tinyint not null,
  key outbox_dedupe_hash (hash)
) engine = InnoDB;

alter table outbox_key_block
  add column limit_id varbinary(64),
  add column limit_rank tinyint,
  add column limit_seq bigint,
  add key outbox_key_block_limit (topic, limit_id, limit_rank, limit_seq)
