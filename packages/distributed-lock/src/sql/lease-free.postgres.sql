-- Frees rows that are still as given, and returns their places in the lists, from 1 on. Parameters, each a list: the keys
-- in hex, their fences and their states. Locked rows are skipped.
update quorate_lock l
set
  fence = l.fence + 1,
  state = '',
  changed_at = clock_timestamp()
from
  unnest($1::text[], $2::bigint[], $3::text[]) with ordinality as a (hex, fence, state, n),
  lateral (
    select key
    from quorate_lock
    where key = decode(a.hex, 'hex') and fence = a.fence and state = a.state
    for update skip locked
  ) held
where
  l.key = held.key
returning
  a.n::int as n
