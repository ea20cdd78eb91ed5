-- See parked.postgres.sql.
select m.`partition`, m.priority, m.seq, m.key_hash, m.id, m.topic, m.`key`, m.headers, m.attempts, m.created_at, m.payload
from outbox_key_block as b {by_limit}
{join} outbox_message as m on m.seq = (
  select h.seq from outbox_message as h {by_key}
  where h.`partition` = b.`partition` and h.priority = -b.limit_rank and h.topic = b.topic and h.`key` = b.`key`
  order by h.seq limit 1
)
where b.topic = ? and b.limit_id = ? and b.reason = ? and b.`partition` in ({partitions})
order by b.limit_rank, b.limit_seq
limit {most}
