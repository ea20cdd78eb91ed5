-- Parameters: topic or null, the place after which to begin, the most rows.
select partition, seq::text as seq, id, topic, key, payload::text as payload, headers::text as headers, attempts,
  reason, extract(epoch from created_at)::float8 * 1000 as created_at,
  extract(epoch from died_at)::float8 * 1000 as died_at
from outbox_dead
where ($1::text is null or topic = $1) and (partition, seq, id) > ($2::integer, $3::bigint, $4::text)
-- A bare `seq` would name the text above, and put 10 before 9.
order by partition, outbox_dead.seq, id
limit $5
