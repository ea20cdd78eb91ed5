-- Parameters: the hashes of the keys to lock, by slot; one array per column; that of outbox_notify. It takes every lock before it
-- draws the first number of the sequence, so that numbers of one key rise in the order in which transactions commit.
insert into outbox_message (partition, key_hash, id, topic, key, payload, headers, priority)
select (m.key_hash::bigint & 4294967295) % s.partitions, m.key_hash, m.id, m.topic, m.key, m.payload::json,
  m.headers::json, m.priority
from outbox_settings as s
cross join unnest($2::integer[], $3::text[], $4::text[], $5::text[], $6::text[], $7::text[], $8::smallint[])
  with ordinality as m (key_hash, id, topic, key, payload, headers, priority, position)
where (select outbox_lock_keys($1::integer[])) >= 0
order by m.position
returning (select outbox_notify($9::text)) as wanted
