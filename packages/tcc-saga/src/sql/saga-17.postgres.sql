-- Completes tasks and claims the next ones. For ends without mail, pages or errors, it has the effect of saga_instance_store followed by
-- that of saga_instance_claim. A call of those two takes longer to plan than to run. This call has few parameters and one column.
--
-- It claims one task for each end that it has stored, less `spare`. `names`, `versions`, `priorities` and `starts_ms` are the lanes, and
-- `backdated_ms` is the last expiry of that note which the caller has seen. `states` and `known_states` have a line for each end.
--
-- The first row lists the positions of the ends that are stored. Each further row is a claimed task: a line of JSON, and then its input.
create function saga_instance_refill(
  worker text, names text[], versions integer[], spare integer, lease_ms float8, backdated_ms bigint, priorities smallint[],
  starts_ms float8[], ids text[], fences bigint[], states text, known_states text, known_server text
)
returns setof text
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
#variable_conflict use_variable
declare
  server text := extract(epoch from pg_postmaster_start_time())::text;
  stored bigint[];
  wanted integer;
  due text[];
begin
  with completed as (
    update saga_instance s
    set status = 'completed', reason = null, state = u.state::json, error = null, attempts = 1, next_run_at = clock_timestamp(),
      lease_owner = null, ended_at = clock_timestamp()
    from unnest(ids, fences, string_to_array(states, chr(10)), string_to_array(known_states, chr(10)))
        with ordinality as u (id, fence, state, known_state, at),
      lateral (
        select h.ctid from saga_instance h
        -- The coalesce leaves only the primary key to the planner.
        where h.id = u.id and coalesce(
          h.fence = u.fence and h.ended_at is null and h.lease_owner = worker and known_server = server
          and h.status = 'running' and h.state::text = u.known_state
          and (h.mail_count = 0 or strpos(h.mail, '"cancel"') = 0),
          false
        )
        for no key update skip locked
      ) held
    where s.ctid = held.ctid
    returning u.at
  )
  select array(select at from completed) into stored;
  return next array_to_string(stored, ',');

  wanted := cardinality(stored) - spare;
  if wanted <= 0 then
    return;
  end if;
  due := array(
    select first.id
    from unnest('{2,1,0,-1}'::smallint[]) as p (priority),
      lateral (
        select lane.id
        from unnest(names, versions, priorities, starts_ms) as w (definition, version, priority, from_ms),
          lateral (
            select s.id, s.next_run_at
            from saga_instance s
            where coalesce(s.ended_at is null, true)
              and s.definition = w.definition and s.version = w.version and s.priority = w.priority
              and s.next_run_at between to_timestamp(w.from_ms / 1000) and statement_timestamp()
            order by s.next_run_at
            limit wanted
            for update skip locked
          ) lane
        where w.priority = p.priority and (p.priority = 2 or w.definition not in (select definition from saga_instance_paused))
        order by lane.next_run_at
        limit wanted
      ) first
    -- A poll makes the claim while a note extends a lease, or after a row was backdated.
    where not exists (
      select from saga_instance_worker
      where owner in ('note leases', 'note backdated') and (owner = 'note leases' or expires_at <> backdated_ms)
        and expires_at > (date_part('epoch', statement_timestamp()) * 1000)::bigint
    )
    limit wanted
  );

  return query
  update saga_instance s
  set lease_owner = worker,
    fence = s.fence + 1,
    attempts = s.attempts + 1,
    nudged = 0,
    next_run_at = clock_timestamp() + lease_ms * interval '1 millisecond',
    deadline_at = coalesce(s.deadline_at, clock_timestamp() + s.deadline_ms * interval '1 millisecond')
  where s.id = any (due)
  returning json_build_array(
    array_position(due, s.id), s.id, s.definition, s.version, s.shape, s.status, s.reason, s.state::text, s.fence, s.attempts,
    s.mail_count, s.queued, server,
    -- See `SHORT_MAIL_BYTES`.
    case when s.shape = '' or octet_length(s.mail) <= 4096 then s.mail else '' end,
    (extract(epoch from s.created_at) * 1000)::float8,
    greatest(
      (select max(until_ms) from saga_instance_pruned),
      (select until_ms from saga_instance_deleted deleted where deleted.definition = s.definition)
    )::float8,
    date_part('epoch', clock_timestamp()) * 1000,
    date_part('epoch', s.deadline_at - clock_timestamp()) * 1000
  )::text || chr(10) || s.input::text;
end
$$
