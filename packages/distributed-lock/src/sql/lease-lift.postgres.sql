-- Replaces the recorded timeline by the present one, and lifts the floor above all fences. Of several clients, only the first does so.
with noted as (
  update quorate_lock
  set
    fence = $2,
    changed_at = clock_timestamp()
  where
    key = ''
    and fence = $1
    and {onTimeline}
  returning 1
)
update quorate_lock_floor
set
  fence = greatest(fence, (select max(fence) from quorate_lock where key <> '')) + $3::bigint
where
  id = 1
  and $3::bigint > 0
  and exists (select from noted)
