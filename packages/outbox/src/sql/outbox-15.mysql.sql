-- The statements for the other dialects explain the columns.
alter table outbox_dedupe
  add column token varbinary(64) not null default '',
  add column due_at bigint,
  add column latest_at bigint,
  add column pinned tinyint not null default 0,
  add key outbox_dedupe_state (hash, state, seq),
  add key outbox_dedupe_token (token, hash),
  drop key outbox_dedupe_hash
