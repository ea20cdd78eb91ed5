-- Parameters: name, behind which entry, the most rows, name, how many bytes. The first in any case.
-- The end of the page is found from the lengths alone, so values beyond it are not copied.
select entry.seq, entry.epoch, entry.at_ms, entry.hash, entry.entry_key, entry.value
from (
  select seq, sum(bytes) over (order by seq rows between unbounded preceding and 1 preceding) as bytes_before
  from (
    select seq, length(entry_key) + coalesce(length(value), 0) as bytes
    from quorate_entry where name = ? and seq > ? order by seq limit ?
  ) as page
) as counted
cross join quorate_entry as entry
where entry.name = ? and entry.seq = counted.seq and coalesce(counted.bytes_before, 0) < ?
order by counted.seq
