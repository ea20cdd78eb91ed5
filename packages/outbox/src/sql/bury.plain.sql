-- Parameters: attempts, reason, number of the message. Replaces the row that a lost answer left behind.
replace into outbox_dead
  (`partition`, seq, id, priority, key_hash, topic, `key`, payload, headers, attempts, reason, created_at, died_at)
select `partition`, seq, id, priority, key_hash, topic, `key`, payload, headers, ?, ?, created_at, {now}
from outbox_message
where seq = ?
