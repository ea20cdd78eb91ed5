-- If a coordinator works on it, the mark ends its next pause before it begins.
update saga_instance
set nudged = 1,
  next_run_at = case when lease_owner is null then least(next_run_at, clock_timestamp()) else next_run_at end
-- See store.sql for the `case`.
where id = $1 and case when ended_at is null then true else false end
