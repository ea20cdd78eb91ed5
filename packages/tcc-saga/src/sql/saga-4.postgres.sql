-- The write of a saga's state. It is a function because planning its statement takes longer than running it, and a function
-- keeps its plan behind any pooler. The plan must also suit a table that has grown since, so it never reads a whole table.
-- The last parameter names the server's history.
create function saga_instance_store(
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
{store};
end
$$
