-- Returns a name that changes whenever the numbers of messages may have begun anew: with a truncation, a restart of the
-- sequence, a restored dump, or another server.
create function outbox_numbering()
returns text
language plpgsql stable
as $$
begin
  return concat_ws(' ', pg_relation_filenode('outbox_message'), pg_relation_filenode('outbox_message_seq_seq'),
    extract(epoch from pg_postmaster_start_time()));
end
$$
;

-- `first_seq` holds only under this numbering.
alter table outbox_partition add column numbering text;

-- As in migration 5, but ignores the start of another numbering.
create or replace function outbox_fetch(wanted integer[], in_flight integer[], most integer)
returns setof outbox_message
language plpgsql stable
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
set plan_cache_mode = force_custom_plan
set jit = off
as $$
declare
  present text := outbox_numbering();
  -- The planner then leaves the look at each message's key out.
  nothing_blocked boolean := not exists (select from outbox_key_block where partition = any (wanted));
  starts bigint[] := array(
    select coalesce((select first_seq from outbox_partition where partition = w.partition and numbering = present), 0)
    from unnest(wanted) as w (partition)
  );
begin
  return query
  select m.*
  from unnest(array[1, 0, -1]) as l (priority)
  -- It depends on the priority, so that the planner cannot swap the two loops.
  cross join lateral (select l.priority, * from unnest(wanted, starts) offset 0) as w (priority, partition, first_seq)
  cross join lateral (
    select *
    from outbox_message as m
    where m.partition = w.partition
      and m.priority = w.priority
      and m.seq >= w.first_seq
      and m.key_hash <> all (in_flight)
      and (nothing_blocked or not exists (
        select from outbox_key_block as b
        where b.partition = m.partition and b.topic = m.topic and b.key = m.key and b.until > statement_timestamp()
      ))
    order by m.seq
    limit most
  ) as m
  limit most;
end
$$
;

-- As in migration 3, with the numbering under which `decided` was read.
drop function outbox_move_start;
create function outbox_move_start(wanted integer[], decided bigint, decided_under text)
returns void
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
set jit = off
as $$
begin
  -- The table comes first, as in a truncation, so that the two cannot deadlock.
  lock table outbox_message in access share mode;
  if decided > (select last_value from outbox_message_seq_seq) then
    return;
  end if;
  perform from outbox_partition where partition = any (wanted) order by partition for no key update;
  update outbox_partition as p
  set first_seq = lowest.seq, numbering = decided_under
  from (
    select w.partition, coalesce(min(m.seq), decided + 1) as seq
    from outbox_partition as w
    cross join (values (1), (0), (-1)) as l (priority)
    left join lateral (
      select seq from outbox_message as m
      where m.partition = w.partition and m.priority = l.priority and m.seq <= decided
        and m.seq >= case when w.numbering = decided_under and w.first_seq <= decided + 1 then w.first_seq else 0 end
      order by m.seq
      limit 1
    ) as m on true
    where w.partition = any (wanted)
    group by w.partition
  ) as lowest
  where p.partition = lowest.partition and (p.first_seq, p.numbering) is distinct from (lowest.seq, decided_under);
end
$$
;

-- Forgets the start of these partitions if one has a message below it, as after `setval`, which leaves no other trace.
-- It passes over all deleted rows that a snapshot keeps, and locks no row meanwhile.
create function outbox_check_start(wanted integer[])
returns void
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
set jit = off
as $$
begin
  if exists (
    select from outbox_partition as p
    cross join (values (1), (0), (-1)) as l (priority)
    cross join lateral (
      select from outbox_message as m
      where m.partition = p.partition and m.priority = l.priority and m.seq < p.first_seq
      limit 1
    ) as m
    where p.partition = any (wanted)
  ) then
    perform from outbox_partition where partition = any (wanted) order by partition for no key update;
    update outbox_partition set first_seq = 0 where partition = any (wanted);
  end if;
end
$$
;

-- Published messages of relays with `keepPublishedMs`. `seq` rises within a key in the order in which they were published.
-- Times are milliseconds since the Unix epoch.
create table outbox_published (
  seq bigint generated always as identity primary key,
  priority smallint not null,
  id text not null,
  topic text not null,
  key text not null,
  payload text not null,
  headers text not null,
  created_at bigint not null,
  published_at bigint not null
);
create index outbox_published_age on outbox_published (published_at);

-- As in migration 5, but compares the ids too: after a restore or a fail-over, a number may belong to another message. With
-- `keep`, the messages move to outbox_published.
--
-- The numbers of a run rise. One walk over their range is cheaper than a search for each, and passes only over rows that
-- outbox_fetch has passed over too.
drop function outbox_ack;
create function outbox_ack(
  relay text, partitions integer[], fences bigint[], priorities smallint[], ends integer[], numbers bigint[], id_list json, keep boolean
)
returns integer
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
declare
  ids text[] := array(select json_array_elements_text(id_list));
  first integer;
  places tid[];
  deleted integer;
  total integer := 0;
begin
  for run in 1 .. cardinality(ends) loop
    first := coalesce(ends[run - 1], 0) + 1;
    places := array(
      select m.ctid from outbox_message as m
      where m.partition = partitions[run] and m.priority = priorities[run] and m.seq between numbers[first] and numbers[ends[run]]
        -- IS TRUE makes this a look into a hash table. As a join, it may become a nested loop.
        and ((m.seq, m.id) in (select unnest(numbers[first : ends[run]]), unnest(ids[first : ends[run]]))) is true
        and exists (
          select from outbox_partition as p
          where p.partition = partitions[run] and p.fence = fences[run] and p.owner = relay
        )
    );
    if keep then
      with gone as (delete from outbox_message where ctid = any (places) returning *)
      insert into outbox_published (priority, id, topic, key, payload, headers, created_at, published_at)
      select priority, id, topic, key, payload, headers, date_part('epoch', created_at) * 1000,
        date_part('epoch', statement_timestamp()) * 1000
      from gone
      order by seq;
    else
      delete from outbox_message where ctid = any (places);
    end if;
    get diagnostics deleted = row_count;
    total := total + deleted;
  end loop;
  return total;
end
$$
