-- Inserts messages outside of a transaction. Parameters: one array per column. The subqueries do not see the new rows, so "isFirst"
-- says that nothing else of the key waits.
with added as (
  insert into outbox_message (partition, key_hash, id, topic, key, payload, headers, priority)
  select (m.key_hash::bigint & 4294967295) % s.partitions, m.key_hash, m.id, m.topic, m.key, m.payload::json,
    m.headers::json, m.priority
  -- Without the limit the planner expects a thousand settings, and compiles the statement for half a second.
  from (select partitions from outbox_settings limit 1) as s
  cross join unnest($1::integer[], $2::text[], $3::text[], $4::text[], $5::text[], $6::text[], $7::smallint[])
    with ordinality as m (key_hash, id, topic, key, payload, headers, priority, position)
  order by m.position
  returning partition, priority, seq, topic, key, created_at
)
select a.partition, a.seq::float8 as seq, date_part('epoch', a.created_at) * 1000 as "createdAt",
  (select outbox_notify('all')) as wanted,
  ((
    select m.seq from outbox_message as m
    where m.partition * 3 + m.priority = a.partition * 3 + a.priority
      and (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C" = left(a.topic, 255) || chr(1) || left(a.key, 255)
    limit 1
  ) is null and not exists (
    select from outbox_key_block as b where b.partition = a.partition and b.topic = a.topic and b.key = a.key offset 0
  ))::integer as "isFirst"
from added as a
order by a.seq
