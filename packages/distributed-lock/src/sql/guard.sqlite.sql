insert into quorate_lock_guard (key, fence)
values (?, ?)
on conflict (key) do update
set
  fence = excluded.fence
where
  fence <= excluded.fence
