-- Parameters: the owner, one array per column, the history; `delay_ms` is null where the message dies. Attempts are written
-- as a number, not counted up, so that the statement may run twice. Locking the partitions keeps them from changing hands until
-- the verdicts are in. The owner is null if the transaction has checked the leases of the keys.
with failed as materialized (
  select v.*
  from unnest(
    $2::integer[], $3::bigint[], $4::bigint[], $5::smallint[], $6::text[], $7::float8[], $8::boolean[], $9::integer[],
    $10::text[]
  ) as v (partition, fence, seq, priority, reason, delay_ms, block, attempts, id)
  join outbox_partition as p on p.partition = v.partition and ($1::text is null or p.fence = v.fence and p.owner = $1)
  where {history} = $11::text
  order by p.partition
  for share of p
),
retried as (
  update outbox_message as m
  set attempts = f.attempts, last_error = f.reason
  from failed as f
  where m.partition = f.partition and m.priority = f.priority and m.seq = f.seq and m.id = f.id and f.delay_ms is not null
  returning m.partition, m.topic, m.key, f.delay_ms, f.reason
),
dying as (
  delete from outbox_message as m
  using failed as f
  where m.partition = f.partition and m.priority = f.priority and m.seq = f.seq and m.id = f.id and f.delay_ms is null
  returning m.*, f.reason, f.block, f.attempts as tried
),
dead as (
  insert into outbox_dead
    (partition, priority, seq, key_hash, id, topic, key, payload, headers, attempts, reason, created_at)
  select partition, priority, seq, key_hash, id, topic, key, payload, headers, tried, reason, created_at
  from dying
  returning partition
),
blocked as (
  insert into outbox_key_block (partition, topic, key, until, reason)
  select partition, topic, key, clock_timestamp() + delay_ms * interval '1 millisecond', reason from retried
  union all
  select partition, topic, key, 'infinity', reason from dying where block
  on conflict (partition, topic, key) do update set until = excluded.until, reason = excluded.reason
  returning partition
)
select (select count(*) from retried)::integer + (select count(*) from dead)::integer as settled, {history} as history
