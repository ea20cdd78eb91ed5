-- Parameters: name.
-- For a join, PostgreSQL reads the whole log if its statistics say that this copy is empty.
select head.notes,
  coalesce((select entry.seq from quorate_entry as entry where entry.name = head.name and entry.seq = head.last_seq), 0) as last_seq
from quorate_replica as head
where head.name = ?
