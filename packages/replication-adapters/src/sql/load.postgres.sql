-- Parameters: name.
-- The subquery hides the name from the planner, whose statistics may say that this copy is empty.
select head.epoch as head_epoch, head.notes, entry.seq, entry.epoch, entry.at_ms, entry.hash, entry.key,
  encode(entry.value, 'hex') as value
from quorate_replica as head
left join quorate_entry as entry on entry.name = head.name and entry.seq = head.last_seq
where head.name = (select $1::text)
