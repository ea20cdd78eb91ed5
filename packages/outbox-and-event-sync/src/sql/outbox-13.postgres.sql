-- A key whose first message waits for the limit of a tenant or the like is blocked, and is found again by that limit.
alter table outbox_key_block add column limit_id text, add column limit_rank smallint, add column limit_seq bigint;
create index outbox_key_block_limit on outbox_key_block (topic, limit_id, limit_rank, limit_seq);

-- Topics that no relay fetches.
create table outbox_paused_topic (topic text primary key);

-- A row for each pending message with a dedupe key. Publishers only insert, so no relay ever waits for their transactions.
create table outbox_dedupe (
  seq bigint generated always as identity primary key,
  -- Of the topic and the dedupe key.
  hash text not null,
  id text not null,
  -- 0: no relay has fetched the message. 1: a relay has. 2: a later message replaces it.
  state smallint not null
);
create index outbox_dedupe_hash on outbox_dedupe (hash);

-- Returns the partitions in which each of the topics has messages, by one step into the index for each queue.
create function outbox_find_topics(wanted integer[], topics text[])
returns table (topic text, partition integer)
language plpgsql stable
set enable_bitmapscan = off
set enable_seqscan = off
set jit = off
as $$
#variable_conflict use_column
begin
  return query
  select t.topic, p.partition
  from unnest(topics) as t (topic)
  cross join unnest(wanted) as p (partition)
  cross join unnest(array[1, 0, -1]) as l (priority)
  cross join lateral (
    select from outbox_message as m
    where m.partition * 3 + m.priority = p.partition * 3 + l.priority
      and (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C" > left(t.topic, 255) || chr(1)
      and (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C" < left(t.topic, 255) || chr(2)
    limit 1
  ) as found;
end
$$
