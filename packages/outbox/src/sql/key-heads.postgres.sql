-- Parameters: the topic, the queues, a key for each, the most rows of a key. Reads their first messages, with their blocks.
select m.partition, m.priority, m.seq::float8 as seq, m.key_hash, m.id, m.topic, m.key, m.payload::text as payload,
  m.headers::text as headers, m.attempts, date_part('epoch', m.created_at) * 1000 as created_at,
  least(date_part('epoch', b.until) - date_part('epoch', statement_timestamp()), b.most) * 1000 as blocked_ms,
  case when b.reason = 'waits for a limit' then b.limit_id end as parked_for
from unnest($2::integer[], $3::text[]) as w (queue, key)
cross join lateral (
  select * from outbox_message as m
  where m.partition * 3 + m.priority = w.queue
    and (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C" = left($1::text, 255) || chr(1) || left(w.key, 255)
  order by m.seq
  limit $4::integer
) as m
left join lateral (
  -- Not every client reads an infinite number.
  select *, 1e9::float8 as most from outbox_key_block as b where b.partition = m.partition and b.topic = m.topic and b.key = m.key offset 0
) as b on true
