-- Identifies the message, also among others with its id. Empty in the rows of earlier releases.
alter table outbox_dedupe add column token text not null default '';
-- When the message is due, and the end of its debounce: milliseconds since the Unix epoch.
alter table outbox_dedupe add column due_at bigint;
alter table outbox_dedupe add column latest_at bigint;
-- 1 if it stands in for a message whose turn has come.
alter table outbox_dedupe add column pinned smallint not null default 0;
create index outbox_dedupe_state on outbox_dedupe (hash, state, seq);
create index outbox_dedupe_token on outbox_dedupe (token, hash);
drop index outbox_dedupe_hash
