-- Parameters: one array per column; that of outbox_notify.
-- These messages are in order with nothing else before they are due, so no lock is taken.
insert into outbox_scheduled (partition, key_hash, id, topic, key, payload, headers, priority, deliver_at)
select (m.key_hash::bigint & 4294967295) % s.partitions, m.key_hash, m.id, m.topic, m.key, m.payload::json,
  m.headers::json, m.priority, to_timestamp(m.deliver_at / 1000)
from outbox_settings as s
cross join unnest(
  $1::integer[], $2::text[], $3::text[], $4::text[], $5::text[], $6::text[], $7::smallint[], $8::float8[]
) with ordinality as m (key_hash, id, topic, key, payload, headers, priority, deliver_at, position)
order by m.position
-- The relay has to learn when the next message is due.
returning (select outbox_notify($9::text)) as wanted
