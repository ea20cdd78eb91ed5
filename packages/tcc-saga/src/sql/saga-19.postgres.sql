-- A statement that repeats this predicate can use no other index of open rows, and above all not saga_instance_due, along which
-- it would read the backlogs of all definitions. PostgreSQL 19 reduces the first half to `ended_at is null`, so the second keeps
-- the two indexes apart. The first half keeps the index usable for the statements of the previous release.
drop index saga_instance_ready;

create index saga_instance_ready on saga_instance (definition, version, priority, next_run_at)
  where coalesce(ended_at is null, true) or num_nulls(ended_at) = 1;

-- The write of a saga's state. It is a function because planning its statement takes longer than running it, and a function
-- keeps its plan behind any pooler. The plan must also suit a table that has grown since, so it never reads a whole table.
-- The last parameter names the server's history.
create or replace function saga_instance_store(
  text[], bigint[], text[], text[], text[], text[], text[], integer[], float8[], integer[], text[], integer[], text[], text[],
  text[], text[], text[], text[], text[], text[], text[], text
)
returns table (at integer, mail text, locked integer)
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set enable_mergejoin = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
#variable_conflict use_column
begin
return query
-- A row that is locked, as by a signal in a transaction that is still open, is skipped and reported: waiting for it would
-- hold up the whole batch.
with given as (
  select *
  from unnest(
    $1::text[], $2::bigint[], $3::text[], $4::text[], $5::text[], $6::text[], $7::text[], $8::integer[], $9::float8[],
    $10::integer[], $11::text[], $12::integer[], $13::text[], $14::text[], $15::text[], $16::text[], $17::text[], $18::text[],
    $19::text[], $20::text[], $21::text[]
  ) with ordinality as u (
    id, fence, why, status, reason, state, error, attempts, delay_ms, mail_count, limit_key, page, steps,
    owner, confirmed_status, confirmed_state, unanswered_status, unanswered_state, last_message, ended, server, at
  )
), held as materialized (
  select id from saga_instance where id = any ($1::text[]) for no key update skip locked
), stored as (
  update saga_instance s
  set status = u.status,
    reason = u.reason,
    state = u.state::json,
    error = u.error,
    attempts = u.attempts,
    next_run_at = clock_timestamp()
      -- A message that the writer does not know yet ends the pause before it begins.
      + case when u.why = 'retry' and (s.mail_count > u.mail_count or s.nudged = 1) then 0 else u.delay_ms end
      * interval '1 millisecond',
    queued = case when u.limit_key is null then s.queued else 1 end,
    limit_key = coalesce(u.limit_key, s.limit_key),
    lease_owner = case when u.why = 'decision' then s.lease_owner end,
    decided_at = case when u.why = 'decision' then clock_timestamp() else s.decided_at end,
    ended_at = case when u.why = 'end' then clock_timestamp() end
  from given u
  -- The rows must be found by primary key. A plain `ended_at is null` lets the planner scan all of saga_instance_due, which
  -- it takes for small although it is full of dead entries: 2.6 ms instead of 0.35 ms for 16 rows. PostgreSQL 19 sees through a
  -- coalesce, but not through a `case`.
  where s.id = any (array(select id from held)) and s.id = u.id and s.fence = u.fence
    and case when s.ended_at is null then true else false end
    -- A cancellation that the writer does not know yet keeps a saga from completing.
    and not (u.status = 'completed' and s.mail_count > u.mail_count and strpos(s.mail, '"cancel"') > 0)
    -- The database still has all that the writer remembers: see `Basis`. The coalesce keeps these out of the join's keys.
    and coalesce(
      s.lease_owner = u.owner and (u.server is null or u.server = $22)
      and (s.status, encode(sha256(convert_to(s.state::text, 'UTF8')), 'hex'))
        in ((u.confirmed_status, u.confirmed_state), (u.unanswered_status, u.unanswered_state))
      and s.mail_count >= u.mail_count and strpos(s.mail, u.last_message) > 0
      and (u.ended is null or not exists (
        select from json_array_elements_text(u.ended::json) as child (id)
        where (select c.ended_at is null from saga_instance c where c.id = child.id)
      )),
      false
    )
  -- The position and not the id: a batch may also hold the write of a former run of the same instance.
  returning u.at, case when s.mail_count > u.mail_count then s.mail end as mail, u.id, u.page, u.steps
), paged as (
  -- A write that got no answer may have left a page of this number.
  insert into saga_instance_page (id, page, steps)
  select id, page, steps from stored where page is not null
  on conflict (id, page) do update set steps = excluded.steps
)
select at::integer as at, mail, 0 as locked from stored
union all
select u.at::integer, null, 1
from given u
where u.id not in (select id from held)
  and (select s.fence = u.fence and s.ended_at is null from saga_instance s where s.id = u.id)
union all
select u.at::integer, news.mail, 1
from given u,
  lateral (
    select s.mail from saga_instance s
    where s.id = u.id and s.fence = u.fence and case when s.ended_at is null then true else false end and s.mail_count > u.mail_count
    limit 1
  ) news
where u.status = 'completed' and u.id in (select id from held) and u.at not in (select at from stored);
end
$$;

-- The claim, as a function for the same reasons as the write. Without sorts, each lane follows saga_instance_ready whatever the
-- statistics say. The last parameter names the server's history.
create or replace function saga_instance_claim(text, text[], integer[], integer, float8, boolean, smallint[], float8[], text)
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
        where (coalesce(s.ended_at is null, true) or num_nulls(s.ended_at) = 1)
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
$$;

-- Completes tasks and claims the next ones. For ends without mail, pages or errors, it has the effect of saga_instance_store followed by
-- that of saga_instance_claim. A call of those two takes longer to plan than to run. This call has few parameters and one column.
--
-- It claims one task for each end that it has stored, less `spare`. `names`, `versions`, `priorities` and `starts_ms` are the lanes, and
-- `backdated_ms` is the last expiry of that note which the caller has seen. `states` and `known_states` have a line for each end.
--
-- The first row lists the positions of the ends that are stored. Each further row is a claimed task: a line of JSON, and then its input.
create or replace function saga_instance_refill(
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
            where (coalesce(s.ended_at is null, true) or num_nulls(s.ended_at) = 1)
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
