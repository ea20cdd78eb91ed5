insert into saga_instance
  (id, definition, version, shape, status, input, state, dedupe_key, deadline_ms, next_run_at, fence, attempts, queued, limit_key,
   priority)
select b.id, $1, $2::integer, $3, 'running', b.input::json, b.state::json, b.dedupe_key, $4::float8,
  clock_timestamp() + b.delay_ms * interval '1 millisecond', 0, 0, case when b.limit_key is not null then 1 end, b.limit_key,
  b.priority
-- Inputs and states come a line each, which spares the driver escaping their quotes.
from unnest($5::text[], string_to_array($6, chr(10)), string_to_array($7, chr(10)), $8::text[], $9::float8[], $10::text[], $11::smallint[])
  as b (id, input, state, dedupe_key, delay_ms, limit_key, priority)
on conflict do nothing
returning id
