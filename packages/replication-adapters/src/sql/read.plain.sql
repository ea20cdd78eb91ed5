-- Parameters: name, behind which entry, name, behind which entry, the most rows, how many bytes. The first in any case.
-- The end of the page is found from the lengths alone, so values beyond it are not copied.
select seq, epoch, at_ms, hash, entry_key, value
from quorate_entry
where name = ? and seq > ? and seq <= (
  select max(seq)
  from (
    select seq, sum(bytes) over (order by seq rows between unbounded preceding and 1 preceding) as bytes_before
    from (
      select seq, length(entry_key) + coalesce(length(value), 0) as bytes
      from quorate_entry where name = ? and seq > ? order by seq limit ?
    ) as page
  ) as counted
  where coalesce(bytes_before, 0) < ?
)
order by seq
