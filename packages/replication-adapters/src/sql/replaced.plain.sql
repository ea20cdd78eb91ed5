-- Parameters: name, from where and up to where keys were written, name. Entries that a later one there has replaced.
-- The cross join and the plus signs keep SQLite, which has no statistics, from reading the whole log.
select entry.seq
from (
  select entry_key, max(seq) as seq
  from quorate_entry
  where name = ? and seq > ? and seq <= ? and entry_key <> ''
  group by +entry_key
) as newest
cross join quorate_entry as entry
where entry.name = ? and entry.entry_key = newest.entry_key and +entry.seq < newest.seq
