-- Reads up to `depth` rows of each queue behind a number, with the blocks of their keys. `place` counts the queues from 0, and
-- `key` is null in the rows of other topics. See outbox_fetch for the settings.
create function outbox_scan(wanted text, partitions integer[], priorities integer[], afters bigint[], depth integer)
returns table (place integer, seq float8, key_hash integer, key text, blocked_ms float8, parked_for text)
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
  select w.place::integer - 1, m.seq::float8, m.key_hash, case when m.topic = wanted then m.key end, b.blocked_ms, b.parked_for
  from unnest(partitions, priorities, afters) with ordinality as w (partition, priority, after, place)
  cross join lateral (
    select * from outbox_message as m
    where m.partition = w.partition and m.priority = w.priority and m.seq > w.after
    order by m.seq
    limit depth
  ) as m
  left join lateral (
    select least(date_part('epoch', b.until) - date_part('epoch', statement_timestamp()), 1e9) * 1000 as blocked_ms,
      case when b.reason = 'waits for a limit' then b.limit_id end as parked_for
    from outbox_key_block as b
    where m.topic = wanted and b.partition = m.partition and b.topic = m.topic and b.key = m.key
    offset 0
  ) as b on true;
end
$$
