-- The claim, as a function for the reasons of migration 4. Without sorts, each lane follows saga_instance_ready whatever the
-- statistics say. The last parameter names the server's history.
create function saga_instance_claim(text, text[], integer[], integer, float8, boolean, smallint[], float8[], text)
returns table (
  rank integer, id text, definition text, version integer, shape text, status text, reason text, input text, state text,
  fence bigint, attempts integer, mail_count integer, queued smallint, server text, mail text, created_ms float8, pruned_ms float8,
  now_ms float8, remaining_ms float8
)
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
#variable_conflict use_column
begin
return query
-- statement_timestamp() and not clock_timestamp(): only a stable function can bound the scan of the index.
with due as materialized (
select array(
-- One scan of saga_instance_ready for each lane: see scan-starts.ts. The outer limit ends the loop before the lower priorities.
select first.id
from unnest('{2,1,0,-1}'::smallint[]) as p (priority),
  lateral (
    select lane.id
    from unnest($2::text[], $3::integer[], $7::smallint[], $8::float8[]) as w (definition, version, priority, from_ms),
      lateral (
        select s.id, s.next_run_at
        from saga_instance s
        where coalesce(s.ended_at is null, true)
          and s.definition = w.definition and s.version = w.version and s.priority = w.priority
          and s.next_run_at between to_timestamp(w.from_ms / 1000) and statement_timestamp()
          and ($6::boolean or s.attempts = 0)
        order by s.next_run_at
        limit $4
        for update skip locked
      ) lane
    where w.priority = p.priority and (p.priority = 2 or w.definition not in (select definition from saga_instance_paused))
    order by lane.next_run_at
    limit $4
  ) first
limit $4
) as ids
)
update saga_instance s
set lease_owner = $1,
  fence = s.fence + 1,
  attempts = s.attempts + 1,
  nudged = 0,
  next_run_at = clock_timestamp() + $5::float8 * interval '1 millisecond',
  deadline_at = coalesce(s.deadline_at, clock_timestamp() + s.deadline_ms * interval '1 millisecond')
where s.id = any ((select ids from due)::text[])
returning array_position((select ids from due), s.id) as rank,
  s.id, s.definition, s.version, s.shape, s.status, s.reason, s.input::text as input, s.state::text as state,
  s.fence, s.attempts, s.mail_count, s.queued, (select $9) as server,
  -- See `SHORT_MAIL_BYTES`.
  case when s.shape = '' or octet_length(s.mail) <= 4096 then s.mail else '' end as mail,
  (extract(epoch from s.created_at) * 1000)::float8 as created_ms,
  greatest((select max(until_ms) from saga_instance_pruned),
    (select until_ms from saga_instance_deleted deleted where deleted.definition = s.definition))::float8 as pruned_ms,
  date_part('epoch', clock_timestamp()) * 1000 as now_ms,
  date_part('epoch', s.deadline_at - clock_timestamp()) * 1000 as remaining_ms;
end
$$
