select
  l.fence,
  l.state,
  f.fence as floor,
  round(unixepoch('subsec') * 1000) as now_ms
from
  quorate_lock_floor f
  left join quorate_lock l on l.key = ?
where
  f.id = 1
