-- Parameter: the topic. See outbox_scan in outbox-15.postgres.sql.
select m.place, m.seq, m.key_hash, case when m.topic = ? then m.`key` end as `key`,
  b.until - {now} as blocked_ms, case when b.reason = 'waits for a limit' then b.limit_id end as parked_for
from ({messages}) as m
left join outbox_key_block as b on b.`partition` = m.`partition` and b.topic = m.topic and b.`key` = m.`key`
