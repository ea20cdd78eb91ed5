delete from quorate_lock
where
  key in (
    select
      key
    from
      quorate_lock
    where
      state = ''
      and changed_at < unixepoch('subsec') - ? / 1000.0
      and key > ?
    order by
      key
    limit
      ?
  )
returning
  hex(key) as hex,
  fence
