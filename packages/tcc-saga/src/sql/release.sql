with held as materialized (
  select s.id
  from saga_instance s
  join unnest($1::text[], $2::bigint[], $3::text[]) as u (id, fence, mark) on s.id = u.id and s.fence = u.fence
  -- See store.sql for the `case`.
  where case when s.ended_at is null then true else false end and s.lease_owner is not null and strpos(s.state::text, u.mark) > 0
  for update of s skip locked
)
update saga_instance s
set next_run_at = clock_timestamp(), lease_owner = null, attempts = s.attempts - 1
from held
where s.id = held.id
