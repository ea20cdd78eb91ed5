-- Parameters: name, from where and up to where tombstones may go, up to where newer entries count.
select entry.seq
from quorate_entry as entry
where entry.name = ? and entry.value is null and entry.entry_key <> '' and entry.seq > ? and entry.seq <= ?
  and not exists (
    select 1 from quorate_entry as newer
    where newer.name = entry.name and newer.entry_key = entry.entry_key and newer.seq > entry.seq and +newer.seq <= ?
  )
