-- Parameters: the topic, the limit, the reason of the blocks, the partitions, the most rows. Reads the first message of each
-- key that waits for the limit.
select m.partition, m.priority, m.seq::float8 as seq, m.key_hash as "keyHash", m.id, m.topic, m.key, m.payload::text as payload,
  m.headers::text as headers, m.attempts, date_part('epoch', m.created_at) * 1000 as "createdAt"
from outbox_key_block as b
cross join lateral (
  select * from outbox_message as m
  where m.partition * 3 + m.priority = b.partition * 3 - b.limit_rank
    and (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C" = left(b.topic, 255) || chr(1) || left(b.key, 255)
  order by m.seq
  limit 1
) as m
where b.topic = $1 and b.limit_id = $2 and b.reason = $3 and b.partition = any ($4::integer[])
order by b.limit_rank, b.limit_seq
limit $5::integer
