-- Parameters: partitions in the order of their turn, hashes of the keys in flight, most rows, topics to leave out.
select m.partition, m.priority, m.seq::float8 as seq, m.key_hash as "keyHash", m.id, m.topic, m.key, m.payload::text as payload,
  m.headers::text as headers, m.attempts, date_part('epoch', m.created_at) * 1000 as "createdAt"
from outbox_fetch($1::integer[], $2::text::integer[], $3::integer, $4::text[]) as m
