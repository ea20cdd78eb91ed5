-- Parameters: name, behind which entry, how many bytes, the most rows. The first in any case.
-- One row with a list for each column: a driver spends more on each row and field than the server on all of it.
select json_build_array(
    json_agg(seq), json_agg(epoch), json_agg(at_ms), json_agg(hash), json_agg(key), json_agg(octet_length(value))
  )::text as columns,
  encode(string_agg(value, ''), 'hex') as bytes
from (
  select *, sum(octet_length(key) + coalesce(octet_length(value), 0)) over (
    order by seq rows between unbounded preceding and 1 preceding
  ) as bytes_before
  from (select * from quorate_entry where name = $1 and seq > $2 order by seq limit $4) as page
) as counted
where coalesce(bytes_before, 0) < $3
