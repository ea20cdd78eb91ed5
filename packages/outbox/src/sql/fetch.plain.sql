-- Reads rows of one queue. The payload is null where the message has to wait.
select m.`partition`, m.priority, m.seq, m.key_hash, m.id, m.topic, m.`key`, m.headers, m.attempts, m.created_at,
  case when {wanted} coalesce((
    select b.until from outbox_key_block as b where b.`partition` = m.`partition` and b.topic = m.topic and b.`key` = m.`key`
  ), 0) <= {now} then m.payload end as payload
from outbox_message as m {index}
where m.`partition` = ? and m.priority = ? {rest}
