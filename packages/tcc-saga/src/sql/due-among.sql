-- The coalesce leaves only the primary key to find these rows by.
select s.id
from saga_instance s
where s.id = any ($7::text[])
  and coalesce(
    s.ended_at is null and s.next_run_at <= statement_timestamp() and ($6::boolean or s.attempts = 0) {unlessExtended}
    and (s.definition, s.version) in (select * from unnest($2::text[], $3::integer[]))
    and (s.priority = 2 or s.definition not in (select definition from saga_instance_paused)),
    false
  )
order by s.priority desc, s.next_run_at
limit $4
for update skip locked
