-- Parameters: partition, priority, then the topics to leave out.
select m.`partition`, m.priority, m.seq, m.key_hash, m.id, m.topic, m.`key`, m.payload, m.headers, m.attempts,
  m.created_at
from outbox_message as m
where m.`partition` = ? and m.priority = ? {in_flight} {without_topics}
  and not exists (
    select 1 from outbox_key_block as b
    where b.`partition` = m.`partition` and b.topic = m.topic and b.`key` = m.`key` and b.until > {now}
  )
order by m.seq
limit {limit}
