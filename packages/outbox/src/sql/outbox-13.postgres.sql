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
;

-- As in migration 8, but it keeps its plans while the outbox is quiet. Planning took almost half of the time of a short page.
create or replace function outbox_fetch_heads(
  wanted integer[], in_flight integer[], most integer, depth integer, only_topics text[], without_topics text[]
)
returns table (
  partition integer, priority smallint, seq bigint, key_hash integer, id text, topic text, key text, payload json, headers json,
  attempts integer, created_at timestamptz, is_last boolean
)
language plpgsql stable
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
#variable_conflict use_column
declare
  present text := outbox_numbering();
  nothing_blocked boolean := not exists (select from outbox_key_block where partition = any (wanted));
  starts bigint[] := array(
    select coalesce((select first_seq from outbox_partition where partition = w.partition and numbering = present), 0)
    from unnest(wanted) as w (partition)
  );
  ignored text;
begin
  -- Only a plan that knows the keys in flight looks them up in a hash table.
  if cardinality(in_flight) > 16 or not nothing_blocked then
    ignored := set_config('plan_cache_mode', 'force_custom_plan', true);
  end if;
  return query
  select m.partition, m.priority, m.seq, m.key_hash, m.id, m.topic, m.key, case when m.ready then m.payload end, m.headers,
    m.attempts, m.created_at, not m.ready
  from unnest(array[1, 0, -1]) as l (priority)
  -- It depends on the priority, so that the planner cannot swap the two loops.
  cross join lateral (select l.priority, * from unnest(wanted, starts) offset 0) as w (priority, partition, first_seq)
  cross join lateral (
    select m.*, row_number() over (order by m.seq rows unbounded preceding) as place,
      m.key_hash <> all (in_flight) and (only_topics is null or m.topic = any (only_topics)) and m.topic <> all (without_topics)
      and (nothing_blocked or not exists (
        select from outbox_key_block as b
        where b.partition = m.partition and b.topic = m.topic and b.key = m.key and b.until > statement_timestamp()
        offset 0
      )) as ready
    from outbox_message as m
    where m.partition = w.partition and m.priority = w.priority and m.seq >= w.first_seq
    order by m.seq
    limit depth
  ) as m
  where m.ready or m.place = depth
  limit most;
end
$$
