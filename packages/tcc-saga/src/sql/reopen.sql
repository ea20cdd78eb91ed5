-- See `Store.reopen`. A claim that the database has lost is counted now, so that its steps are known to be in doubt.
update saga_instance
set attempts = attempts + (fence < $2::bigint)::int,
  fence = $2::bigint,
  lease_owner = null,
  -- See state-text.ts.
  state = case when shape = '' then state else ('{sparedStart}' || substr(state::text, 2))::json end,
  next_run_at = clock_timestamp(),
  deadline_at = case when deadline_at is not null
    then greatest(deadline_at, clock_timestamp() + $4::float8 * interval '1 millisecond') end
-- See store.sql for the `case`.
where id = $1 and case when ended_at is null then true else false end and strpos(state::text, $5) > 0
  and (lease_owner = $3 and fence <= $2::bigint or lease_owner is null and fence < $2::bigint)
returning id
