select
  hex(`key`) as hex,
  fence
from
  quorate_lock
where
  `key` > ?
  and state = ''
  and changed_at < utc_timestamp(6) - interval ? microsecond
order by
  `key`
