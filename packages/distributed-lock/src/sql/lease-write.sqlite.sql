update quorate_lock
set
  fence = ?,
  state = ?,
  changed_at = unixepoch('subsec')
where
  key = ?
  and fence = ?
