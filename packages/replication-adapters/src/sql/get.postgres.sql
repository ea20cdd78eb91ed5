-- Parameters: name, keys. The newest entry of each key that has one.
select entry.seq, entry.epoch, entry.at_ms, entry.hash, entry.key, encode(entry.value, 'hex') as value
from unnest($2::text[]) as wanted (key), lateral (
  select * from quorate_entry where name = $1 and key = wanted.key collate "C" order by seq desc limit 1
) as entry
