-- Grants locks that nobody holds, and reads their rows as they were before. Parameters, each a list: the keys in hex, the
-- highest fence that this client has seen, the text before the new state's end of lease and fence, the lease in ms, and
-- the text after them.
--
-- It waits only for other inserts, in the order of keys and before it locks a row. Locked rows are skipped.
with
  seen as materialized (
    select
      a.*,
      decode(a.hex, 'hex') as key,
      l.fence,
      l.state,
      f.fence as floor,
      (extract(epoch from clock_timestamp()) * 1000)::double precision as now_ms
    from
      unnest($1::text[], $2::bigint[], $3::text[], $4::bigint[], $5::text[]) with ordinality as a (hex, least_fence, head, lease_ms, tail, n)
      join quorate_lock_floor f on f.id = 1
      -- The limit keeps this a lookup for each key.
      left join lateral (select fence, state from quorate_lock where key = decode(a.hex, 'hex') limit 1) l on true
  ),
  claim as (
    select
      key,
      fence as fence_before,
      floor,
      greatest(fence, floor) + 1 as fence,
      head || (ceil(now_ms)::bigint + lease_ms)::text || ',' || (greatest(fence, floor) + 1)::text || tail as state
    from
      seen
    where
      coalesce(state, '') = ''
      and greatest(fence, floor) >= least_fence
  ),
  inserted as (
    insert into quorate_lock (key, fence, state)
    select key, fence, state
    from claim
    where
      fence_before is null
      and floor = (select fence from quorate_lock_floor where id = 1 for share skip locked)
    order by key
    on conflict do nothing
    returning key, state
  ),
  updated as (
    update quorate_lock l
    set
      fence = claim.fence,
      state = claim.state,
      changed_at = clock_timestamp()
    from
      claim,
      lateral (select key from quorate_lock where key = claim.key and fence = claim.fence_before for update skip locked) free
    where
      l.key = free.key
      and (select count(*) from inserted) >= 0
    returning l.key, l.state
  )
select
  seen.fence,
  seen.state,
  seen.floor,
  seen.now_ms,
  taken.state as taken
from
  seen
  left join (select * from inserted union all select * from updated) taken on taken.key = seen.key
  and starts_with(taken.state, seen.head)
order by
  seen.n
