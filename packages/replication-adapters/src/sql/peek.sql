-- Parameters: name.
select head.notes, coalesce(entry.seq, 0) as last_seq
from quorate_replica as head
left join quorate_entry as entry on entry.name = head.name and entry.seq = head.last_seq
where head.name = ?
