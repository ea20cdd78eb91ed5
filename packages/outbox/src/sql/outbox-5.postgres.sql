-- Deletes published messages, and returns how many. A relay whose fence was passed deletes nothing. The numbers come in runs
-- of one partition, fence and priority; `ends` has the index of the last number of each run.
--
-- The settings bind the planner to the primary key. Its statistics count live rows only, so it would read the whole table,
-- with all the deleted rows that an old snapshot keeps.
create function outbox_ack(relay text, partitions integer[], fences bigint[], priorities smallint[], ends integer[], numbers bigint[])
returns integer
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
declare
  deleted integer;
  total integer := 0;
begin
  for run in 1 .. cardinality(ends) loop
    delete from outbox_message
    where ctid = any (array(
        select (
          select m.ctid from outbox_message as m
          where m.partition = partitions[run] and m.priority = priorities[run] and m.seq = done.seq
        )
        from unnest(numbers[coalesce(ends[run - 1], 0) + 1 : ends[run]]) as done (seq)
      ))
      and exists (
        select from outbox_partition as p
        where p.partition = partitions[run] and p.fence = fences[run] and p.owner = relay
      );
    get diagnostics deleted = row_count;
    total := total + deleted;
  end loop;
  return total;
end
$$
;

-- Does the work of outbox_publish for a client that has hashed the key, in little more than half of the time: a CALL is not
-- planned, and an assignment does not start the executor as PERFORM does. Without a slot no lock is taken.
create procedure outbox_publish_hashed(topic text, key text, payload text, headers text, id text, priority integer, hash integer, slot integer)
language plpgsql
as $$
declare
  ignored boolean;
begin
  ignored := pg_advisory_xact_lock({lock_class}, slot) is null;
  insert into outbox_message (partition, key_hash, id, topic, key, payload, headers, priority)
  values ((hash::bigint & 4294967295) % {partitions}, hash, id, topic, key, payload::json, headers::json, priority);
  perform pg_notify('quorate_outbox', '') from outbox_settings where notify_until > statement_timestamp();
end
$$
;

-- Plans that need a disabled method look expensive enough to be compiled, which takes longer than running them.
alter function outbox_move_start set jit = off;

-- As in migration 3, but reads each partition's row once: an old snapshot keeps a version of it for every heartbeat.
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
  starts bigint[] := array(
    select (select first_seq from outbox_partition where partition = w.partition) from unnest(wanted) as w (partition)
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
