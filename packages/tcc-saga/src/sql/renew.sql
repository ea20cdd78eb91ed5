-- Rows that are locked are being written, by a write that renews their lease itself: never wait for them, or two
-- statements over several rows could deadlock. A row without an owner was paused or has ended meanwhile, and keeps its time.
with held as materialized (
  select s.id
  from saga_instance s
  join unnest($1::text[], $2::bigint[], $5::text[]) as u (id, fence, mark) on s.id = u.id and s.fence = u.fence
  where s.lease_owner is not null and strpos(s.state::text, u.mark) > 0
  for update of s skip locked
), renewed as (
  update saga_instance s
  set next_run_at = clock_timestamp() + $3::float8 * interval '1 millisecond'
  from held
  where s.id = held.id
  returning s.id
)
select u.id, (renewed.id is not null)::int as renewed,
  (s.fence is distinct from u.fence or s.ended_at is not null)::int as lost,
  case when s.fence = u.fence and s.mail_count > u.mail_count
    then array_to_string((string_to_array(s.mail, chr(10)))[u.mail_count + 1:], chr(10)) end as mail
from unnest($1::text[], $2::bigint[], $4::integer[], $5::text[]) as u (id, fence, mail_count, mark)
left join saga_instance s on s.id = u.id and strpos(s.state::text, u.mark) > 0
left join renewed on renewed.id = u.id
