-- Grants a lock that nobody holds, and reads the row as it was before. Parameters: the key, the highest fence that
-- this client has seen, the text before the new state's end of lease and fence, the lease in ms, and the text after them.
with
  seen as (
    select
      l.fence,
      l.state,
      f.fence as floor,
      (extract(epoch from clock_timestamp()) * 1000)::double precision as now_ms
    from
      quorate_lock_floor f
      left join quorate_lock l on l.key = $1
    where
      f.id = 1
  ),
  claim as (
    select
      fence as fence_before,
      floor,
      greatest(fence, floor) + 1 as fence,
      $3::text || (ceil(now_ms)::bigint + $4::bigint)::text || ',' || (greatest(fence, floor) + 1)::text || $5::text as state
    from
      seen
    where
      coalesce(state, '') = ''
      and greatest(fence, floor) >= $2::bigint
  ),
  updated as (
    update quorate_lock l
    set
      fence = claim.fence,
      state = claim.state,
      changed_at = clock_timestamp()
    from
      claim
    where
      l.key = $1
      and l.fence = claim.fence_before
    returning
      l.state
  ),
  inserted as (
    insert into quorate_lock (key, fence, state)
    select
      $1,
      claim.fence,
      claim.state
    from
      claim
      join quorate_lock_floor f on f.id = 1
      and f.fence = claim.floor
    where
      claim.fence_before is null
    for share of f
    on conflict do nothing
    returning
      state
  )
select
  seen.*,
  coalesce((select state from updated), (select state from inserted)) as taken
from
  seen
