-- Identifies the message, also among others with its id. Empty in the rows of earlier releases.
alter table outbox_dedupe add column token text not null default '';
-- When the message is due, and the end of its debounce: milliseconds since the Unix epoch.
alter table outbox_dedupe add column due_at bigint;
alter table outbox_dedupe add column latest_at bigint;
-- 1 if it stands in for a message whose turn has come.
alter table outbox_dedupe add column pinned smallint not null default 0;
-- Where the message waits. The hash of its key is unsigned.
alter table outbox_dedupe add column topic text;
alter table outbox_dedupe add column message_key text;
alter table outbox_dedupe add column key_hash bigint;
alter table outbox_dedupe add column priority smallint;
create index outbox_dedupe_pinned on outbox_dedupe (topic, seq) where state = 0 and pinned = 1;
create index outbox_dedupe_fetched on outbox_dedupe (seq) where state = 1 and message_key <> id;
create index outbox_dedupe_state on outbox_dedupe (hash, state, seq);
create index outbox_dedupe_token on outbox_dedupe (token, hash);
drop index outbox_dedupe_hash;

-- The ids of messages with `onceForMs`: a hash of topic and id, the call that has claimed it, and the end of that claim.
create table outbox_once (hash text primary key, claim text not null, until bigint not null);
create index outbox_once_until on outbox_once (until)
