create table inbox_seen (
  consumer text not null,
  message_id text not null,
  result text,
  -- Milliseconds since the Unix epoch.
  seen_at integer not null default (cast(unixepoch('subsec') * 1000 as integer)),
  primary key (consumer, message_id)
);
create index inbox_seen_age on inbox_seen (consumer, seen_at);
