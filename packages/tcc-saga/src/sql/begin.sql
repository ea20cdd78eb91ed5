insert into saga_instance
  (id, definition, version, shape, status, input, state, dedupe_key, deadline_ms, deadline_at, next_run_at, lease_owner,
   fence, attempts, queued, limit_key, priority)
select b.id, b.definition, b.version, b.shape, b.status, b.input::json, b.state::json, b.dedupe_key, b.deadline_ms,
  case when not b.deferred then clock_timestamp() + b.deadline_ms * interval '1 millisecond' end,
  clock_timestamp() + b.lease_ms * interval '1 millisecond',
  b.owner,
  -- An instance that begins with a lease has its first claim and its first attempt.
  case when b.owner is null then 0 else 1 end,
  case when b.owner is null then 0 else 1 end,
  case when b.limit_key is not null then 1 end,
  b.limit_key,
  b.priority
from unnest(
  $1::text[], $2::text[], $3::integer[], $4::text[], $5::text[], $6::text[], $7::text[], $8::text[], $9::float8[],
  $10::float8[], $11::text[], $12::boolean[], $13::text[], $14::smallint[]
) as b (id, definition, version, shape, status, input, state, dedupe_key, deadline_ms, lease_ms, owner, deferred, limit_key, priority)
{lockTimeout}
on conflict do nothing
returning id, (extract(epoch from created_at) * 1000)::float8 as now_ms, {history} as server,
  {pruned}::float8 as pruned_ms
