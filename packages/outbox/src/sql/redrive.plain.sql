-- Parameter: identifier. A place that was given away since, because the numbers began anew, is replaced by a new one.
insert into outbox_message
  (seq, `partition`, priority, key_hash, id, topic, `key`, payload, headers, last_error, created_at)
select
  case when exists (select 1 from outbox_message as m where m.seq = d.seq) then null else d.seq end,
  d.`partition`, d.priority, d.key_hash, d.id, d.topic, d.`key`, d.payload, d.headers, d.reason, d.created_at
from outbox_dead as d
where d.`partition` = ? and d.seq = ? and d.id = ?
