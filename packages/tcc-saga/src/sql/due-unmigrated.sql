select s.id
from saga_instance s
where s.ended_at is null
  and s.next_run_at <= statement_timestamp()
  and ($6::boolean or s.attempts = 0) {unlessExtended}
  and ($7::text[] is null or s.id = any ($7))
  and (s.definition, s.version) in (select * from unnest($2::text[], $3::integer[]))
order by s.next_run_at
limit $4
for update skip locked
