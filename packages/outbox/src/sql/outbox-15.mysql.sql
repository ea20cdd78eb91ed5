-- The statements for the other dialects explain the columns.
create table if not exists outbox_once (
  hash varbinary(64) primary key,
  claim varbinary(64) not null,
  until bigint not null,
  key outbox_once_until (until)
) engine = InnoDB;

alter table outbox_dedupe
  add column token varbinary(64) not null default '',
  add column due_at bigint,
  add column latest_at bigint,
  add column pinned tinyint not null default 0,
  add column topic varbinary(255),
  add column message_key varbinary(255),
  add column key_hash bigint,
  add column priority tinyint,
  add key outbox_dedupe_progress (state, pinned, topic),
  add key outbox_dedupe_state (hash, state, seq),
  add key outbox_dedupe_token (token, hash),
  drop key outbox_dedupe_hash
