-- The topics that each relay takes, as JSON: a list, or null for all. Relays of older releases have no row.
create table outbox_relay_topics (
  owner text primary key,
  topics text not null
);

-- Leases on some topics of a partition, while relays take different topics. Times are milliseconds since the Unix epoch.
create table outbox_claim (
  partition_number integer not null,
  owner text not null,
  serial_number integer not null,
  topics text not null,
  lease_until bigint not null,
  primary key (partition_number, owner)
);

-- Reads the first `depth` rows of each queue, and returns the messages that need not wait. If the last of those rows waits, it
-- is returned too, without its content. `only_topics` is null for all. See outbox_fetch for the settings.
create function outbox_fetch_heads(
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
set plan_cache_mode = force_custom_plan
set jit = off
as $$
#variable_conflict use_column
declare
  present text := outbox_numbering();
  -- The planner then skips the check of each message's key.
  nothing_blocked boolean := not exists (select from outbox_key_block where partition = any (wanted));
  starts bigint[] := array(
    select coalesce((select first_seq from outbox_partition where partition = w.partition and numbering = present), 0)
    from unnest(wanted) as w (partition)
  );
begin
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
;

-- Reads `depth` rows of one queue in the order of its keys, and returns the messages that need not wait, and the last row in any
-- case. It begins behind `after_key`, or if that is null, behind `after_topic`.
create function outbox_fetch_keys(
  queue integer, after_topic text, after_key text, in_flight integer[], depth integer, only_topics text[], without_topics text[]
)
returns table (
  partition integer, priority smallint, seq bigint, key_hash integer, id text, topic text, key text, payload json, headers json,
  attempts integer, created_at timestamptz, is_last boolean
)
language plpgsql stable
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
set plan_cache_mode = force_custom_plan
set jit = off
as $$
#variable_conflict use_column
begin
  return query
  select m.partition, m.priority, m.seq, m.key_hash, m.id, m.topic, m.key, case when m.ready then m.payload end, m.headers,
    m.attempts, m.created_at, m.place = depth
  from (
    select m.*, row_number() over () as place,
      m.key_hash <> all (in_flight) and (only_topics is null or m.topic = any (only_topics)) and m.topic <> all (without_topics)
      and not exists (
        select from outbox_key_block as b
        where b.partition = m.partition and b.topic = m.topic and b.key = m.key and b.until > statement_timestamp()
        offset 0
      ) as ready
    from (
      select * from outbox_message as m
      where m.partition * 3 + m.priority = queue
        -- The separator sorts before all that a topic may have, and the character after it before all but the separator.
        and (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C"
          > left(after_topic, 255) || coalesce(chr(1) || left(after_key, 255), chr(2))
      order by (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C", m.seq
      limit depth
    ) as m
  ) as m
  where m.ready or m.place = depth;
end
$$
