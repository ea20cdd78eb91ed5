delete from quorate_idempotency_key
where id in (
  select id from quorate_idempotency_key
  where expires_at < {now}
  order by expires_at
  limit {limit}
  for update skip locked
)
