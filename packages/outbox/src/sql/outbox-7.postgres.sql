-- Reads a page without the topics that have had their share. Relays of older releases call the form with three parameters.
create function outbox_fetch(wanted integer[], in_flight integer[], most integer, without_topics text[])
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
  -- The planner then skips the check of each message's key.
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
      and m.topic <> all (without_topics)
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
