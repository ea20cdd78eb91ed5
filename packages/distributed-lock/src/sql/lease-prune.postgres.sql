delete from quorate_lock
where
  key = any (array(
    select
      key
    from
      quorate_lock
    where
      key > $3
      and state = ''
      and changed_at < statement_timestamp() - make_interval(secs => $1::double precision / 1000)
    order by
      key
    limit
      $2
    for update skip locked
  ))
returning
  encode(key, 'hex') as hex,
  fence
