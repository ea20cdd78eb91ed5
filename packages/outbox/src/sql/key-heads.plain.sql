-- Some messages, with the blocks of their keys.
select m.`partition`, m.priority, m.seq, m.key_hash, m.id, m.topic, m.`key`, m.headers, m.attempts, m.created_at, m.payload,
  b.until - {now} as blocked_ms, case when b.reason = 'waits for a limit' then b.limit_id end as parked_for
from ({messages}) as m
left join outbox_key_block as b on b.`partition` = m.`partition` and b.topic = m.topic and b.`key` = m.`key`
