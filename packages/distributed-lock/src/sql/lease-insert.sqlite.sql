insert into quorate_lock (key, fence, state, changed_at)
select
  ?,
  ?,
  ?,
  unixepoch('subsec')
from
  quorate_lock_floor
where
  id = 1
  and fence = ?
on conflict do nothing
