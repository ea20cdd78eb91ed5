-- Claims and releases of lease rows that nobody else wants. They are functions because planning their statements takes longer
-- than running them. Each parameter has a line for each key, and keys are in hex.

-- Grants locks that nobody holds, and reads their rows as they were before. `least_fences` are the highest that the client has
-- seen. `heads` and `tails` stand around the end of the lease and the fence in the new state.
--
-- It waits only for other inserts, in the order of keys and before it locks a row. Locked rows are skipped.
create function quorate_lock_take(keys text, least_fences text, heads text, leases_ms text, tails text)
returns table (n bigint, fence bigint, state text, floor bigint, now_ms double precision, taken text)
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
#variable_conflict use_column
declare
  present double precision := date_part('epoch', clock_timestamp()) * 1000;
begin
  return query
  with
    seen as materialized (
      select
        a.n,
        decode(a.hex, 'hex') as key,
        l.fence,
        l.state,
        f.fence as floor,
        case when coalesce(l.state, '') = '' and greatest(l.fence, f.fence) >= a.least_fence::bigint then
          a.head || (ceil(present)::bigint + a.lease_ms::bigint)::text || ',' || (greatest(l.fence, f.fence) + 1)::text || a.tail
        end as claim
      from
        unnest(
          string_to_array(keys, chr(10)), string_to_array(least_fences, chr(10)), string_to_array(heads, chr(10)),
          string_to_array(leases_ms, chr(10)), string_to_array(tails, chr(10))
        ) with ordinality as a (hex, least_fence, head, lease_ms, tail, n)
        join quorate_lock_floor f on f.id = 1
        -- The limit keeps this a lookup for each key.
        left join lateral (select fence, state from quorate_lock where key = decode(a.hex, 'hex') limit 1) l on true
    ),
    inserted as (
      insert into quorate_lock (key, fence, state)
      select key, floor + 1, claim
      from seen
      where
        claim is not null
        and fence is null
        and floor = (select fence from quorate_lock_floor where id = 1 for share skip locked)
      order by key
      on conflict do nothing
      returning key, state
    ),
    updated as (
      update quorate_lock l
      set fence = greatest(seen.fence, seen.floor) + 1, state = seen.claim, changed_at = clock_timestamp()
      from
        seen,
        lateral (
          select ctid from quorate_lock
          where key = seen.key and fence = seen.fence and seen.claim is not null
          for update skip locked
        ) free
      where l.ctid = free.ctid and (select count(*) from inserted) >= 0
      returning l.key, l.state
    )
  select n, fence, state, floor, present,
    case when ((key, claim) in (select * from inserted union all select * from updated)) is true then claim end
  from seen;
end
$$
;

-- Frees rows that are still as given, and returns their places in the lists, from 1 on. Locked rows are skipped.
create function quorate_lock_free(keys text, fences text, states text)
returns setof integer
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
begin
  return query
  update quorate_lock l
  set fence = l.fence + 1, state = '', changed_at = clock_timestamp()
  from
    unnest(string_to_array(keys, chr(10)), string_to_array(fences, chr(10)), string_to_array(states, chr(10)))
      with ordinality as a (hex, fence, state, n),
    lateral (
      select ctid from quorate_lock
      where key = decode(a.hex, 'hex') and fence = a.fence::bigint and state = a.state
      for update skip locked
    ) held
  where l.ctid = held.ctid
  returning a.n::integer;
end
$$
