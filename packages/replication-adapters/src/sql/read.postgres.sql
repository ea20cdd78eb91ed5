-- Parameters: name, behind which entry, how many bytes, the most rows. The first in any case.
select seq, epoch, at_ms, hash, key, encode(value, 'hex') as value
from (
  select *, sum(octet_length(key) + coalesce(octet_length(value), 0)) over (
    order by seq rows between unbounded preceding and 1 preceding
  ) as bytes_before
  from (select * from quorate_entry where name = $1 and seq > $2 order by seq limit $4) as page
) as counted
where coalesce(bytes_before, 0) < $3
order by seq
