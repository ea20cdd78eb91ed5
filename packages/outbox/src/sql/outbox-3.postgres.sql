-- Priorities: each is a queue of its own within a partition.
alter table outbox_message
  add column priority smallint not null default 0,
  drop constraint outbox_message_pkey,
  add primary key (partition, priority, seq);
alter table outbox_dead add column priority smallint not null default 0;

-- No message of the partition has a lower number, now or later: looks at the outbox begin here, and need not pass over the
-- deleted rows that a long snapshot keeps.
alter table outbox_partition add column first_seq bigint not null default 0;

-- Messages that are not due yet. The relay moves them to outbox_message.
create table outbox_scheduled (
  seq bigint generated always as identity primary key,
  partition integer not null,
  priority smallint not null default 0,
  key_hash integer not null,
  id text not null,
  topic text not null,
  key text not null,
  payload json not null,
  headers json not null,
  created_at timestamptz not null default clock_timestamp(),
  deliver_at timestamptz not null
);
create index outbox_scheduled_due on outbox_scheduled (partition, deliver_at);

-- Hands messages over that are due: they join the end of their keys' queues, in the order in which they became due. Returns
-- the milliseconds until the next one is, 0 after messages were handed over, null when there is none.
create function outbox_deliver_due(wanted integer[])
returns float8
language plpgsql
as $$
declare
  next_at timestamptz;
begin
  select min(s.deliver_at) into next_at
  from unnest(wanted) as p (partition)
  cross join lateral (
    select deliver_at from outbox_scheduled as s where s.partition = p.partition order by s.deliver_at limit 1
  ) as s;
  if next_at is null or next_at > clock_timestamp() then
    return extract(epoch from next_at - clock_timestamp())::float8 * 1000;
  end if;
  with due as (
    delete from outbox_scheduled where seq in (
      select seq from outbox_scheduled
      where partition = any (wanted) and deliver_at <= clock_timestamp()
      order by deliver_at, seq limit 1000 for update
    )
    returning *
  )
  insert into outbox_message (partition, priority, key_hash, id, topic, key, payload, headers, created_at)
  select partition, priority, key_hash, id, topic, key, payload, headers, created_at from due order by deliver_at, seq;
  return 0;
end
$$;

-- Returns the messages that a relay may publish next: high priorities first, then the partitions in the order of their turn,
-- without the keys that are in flight or blocked. There is no cursor: a row with a low number may be committed after one with
-- a high number was published.
--
-- The settings bind the planner to the primary key, from which it stops reading when it has enough. Left alone it
-- prefers, while the backlog is short, to read all of a partition and to sort it; such scans do not mark the index
-- entries of deleted rows either, so that each look at an empty outbox would visit all that was published since the
-- last vacuum. A plan per call knows how many keys are in flight, and hashes them.
create or replace function outbox_fetch(wanted integer[], in_flight integer[], most integer)
returns setof outbox_message
language plpgsql stable
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
set plan_cache_mode = force_custom_plan
as $$
begin
  return query
  select m.*
  from unnest(array[1, 0, -1]) as l (priority)
  cross join unnest(wanted) as w (partition)
  cross join lateral (select first_seq from outbox_partition where partition = w.partition offset 0) as p
  cross join lateral (
    select *
    from outbox_message as m
    where m.partition = w.partition
      and m.priority = l.priority
      and m.seq >= p.first_seq
      and m.key_hash <> all (in_flight)
      and not exists (
        select from outbox_key_block as b
        where b.partition = m.partition and b.topic = m.topic and b.key = m.key and b.until > statement_timestamp()
      )
    order by m.seq
    limit most
  ) as m
  limit most;
end
$$
;

-- Moves `first_seq` of these partitions behind the messages that are published. All numbers up to `decided` are of
-- transactions that have ended. The partitions are locked first, so that a message that returns to its old place meanwhile
-- lowers it again.
create function outbox_move_start(wanted integer[], decided bigint)
returns void
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
as $$
begin
  perform from outbox_partition where partition = any (wanted) order by partition for no key update;
  update outbox_partition as p
  set first_seq = lowest.seq
  from (
    select w.partition, coalesce(min(m.seq), decided + 1) as seq
    from outbox_partition as w
    cross join (values (1), (0), (-1)) as l (priority)
    left join lateral (
      select seq from outbox_message as m
      where m.partition = w.partition and m.priority = l.priority and m.seq <= decided
        -- A restored dump may have set the sequence back.
        and m.seq >= case when w.first_seq > decided + 1 then 0 else w.first_seq end
      order by m.seq
      limit 1
    ) as m on true
    where w.partition = any (wanted)
    group by w.partition
  ) as lowest
  where p.partition = lowest.partition and p.first_seq <> lowest.seq;
end
$$
;

-- Publishes one message as part of the transaction that calls it, and returns its id. Triggers and every language can call it:
--   select outbox_publish('order.placed', 'order-7', '{"total": 5}')
-- Messages of one topic and key are published in the order of the commits; without a key, the order is open.
--
-- It is a function because its statements are planned once per connection. Sent one by one, planning them takes several
-- times as long as running them.
create function outbox_publish(
  topic text,
  key text,
  payload json,
  headers json default '{}',
  id text default gen_random_uuid()::text,
  priority integer default 0,
  in_commit_order boolean default true
)
returns text
language plpgsql
as $$
declare
  -- The first four bytes of SHA-256, with a sign and without one.
  hash integer := ('x' || left(encode(sha256(convert_to(coalesce(key, id), 'UTF8')), 'hex'), 8))::bit(32)::integer;
  unsigned_hash bigint := hash::bigint & 4294967295;
  settings outbox_settings;
begin
  -- Held until the transaction ends, and taken before the row draws its number: so numbers of one key rise in the order in
  -- which transactions commit.
  if in_commit_order and key is not null then
    perform pg_advisory_xact_lock({lock_class}, (unsigned_hash % {lock_slots})::integer);
  end if;
  select * into strict settings from outbox_settings;
  if settings.notify_until > statement_timestamp() then
    perform pg_notify('quorate_outbox', '');
  end if;
  insert into outbox_message (partition, key_hash, id, topic, key, payload, headers, priority)
  values (unsigned_hash % settings.partitions, hash, id, topic, coalesce(key, id), payload, headers, priority);
  return id;
end
$$
