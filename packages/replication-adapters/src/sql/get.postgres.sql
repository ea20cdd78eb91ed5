-- Parameters: name, keys. The newest entry of each key that has one.
-- The subquery hides the name from the planner, whose statistics may say that this copy is empty.
select entry.seq, entry.epoch, entry.at_ms, entry.hash, entry.key, encode(entry.value, 'hex') as value
from unnest($2::text[]) as wanted (key), lateral (
  select * from quorate_entry where name = (select $1::text) and key = wanted.key collate "C" order by seq desc limit 1
) as entry
