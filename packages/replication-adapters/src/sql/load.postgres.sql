-- Parameters: name.
select head.epoch as head_epoch, head.notes, entry.seq, entry.epoch, entry.at_ms, entry.hash, entry.key,
  encode(entry.value, 'hex') as value
from quorate_replica as head
left join quorate_entry as entry on entry.name = head.name and entry.seq = head.last_seq
where head.name = $1
