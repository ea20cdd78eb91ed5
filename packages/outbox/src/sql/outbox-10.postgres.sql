-- With `seq`, so that many messages that are due at the same time need no sorting.
drop index outbox_scheduled_due;
create index outbox_scheduled_due on outbox_scheduled (partition, deliver_at, seq);

-- Heartbeats find the blocks that have ended without reading those of dead letters.
create index outbox_key_block_until on outbox_key_block (partition, until);

-- As in migration 3, but reads only the messages that it hands over. The partitions that have some share a batch of about 1000.
create or replace function outbox_deliver_due(wanted integer[])
returns float8
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set jit = off
as $$
declare
  present timestamptz := clock_timestamp();
  next_at timestamptz;
  ready integer[];
begin
  select min(s.deliver_at), array_agg(p.partition order by p.partition) filter (where s.deliver_at <= present)
  into next_at, ready
  from unnest(wanted) as p (partition)
  cross join lateral (
    select deliver_at from outbox_scheduled as s where s.partition = p.partition order by s.deliver_at limit 1
  ) as s;
  if ready is null then
    return extract(epoch from next_at - present)::float8 * 1000;
  end if;
  with due as (
    delete from outbox_scheduled where seq = any (array(
      select s.seq
      from unnest(ready) as p (partition)
      cross join lateral (
        select seq from outbox_scheduled as s
        where s.partition = p.partition and s.deliver_at <= present
        order by s.deliver_at, s.seq limit 1 + 999 / cardinality(ready) for update
      ) as s
    ))
    returning *
  )
  insert into outbox_message (partition, priority, key_hash, id, topic, key, payload, headers, created_at)
  select partition, priority, key_hash, id, topic, key, payload, headers, created_at from due order by deliver_at, seq;
  return 0;
end
$$
