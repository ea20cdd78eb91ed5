delete from saga_instance
where id in (
  select id from saga_instance
  where ended_at < statement_timestamp() - $1::float8 * interval '1 millisecond'
    and ($3::text[] is null or id = any ($3::text[]))
  order by ended_at
  limit $2
  for update skip locked
)
