-- Like queue_take, for a member that has some of the 64 partitions of an ordered group. Their messages are its own, whoever
-- has marked them before. The settings bind the planner to the primary key.
create function queue_take_share(wanted text, topics text[], member text, lease_ms float8, most integer, passed text[], shares integer[])
returns setof queue_message
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
set jit = off
as $$
declare
  places tid[];
begin
  execute 'select array(
    select ctid from queue_message
    where group_name = $1 and topic = any ($2) and holder is distinct from $3 and key <> all ($4)
      and (hashtext(key) & 63) = any ($5)
    order by seq limit $6 for update)'
  into places using wanted, topics, member, passed, shares, most;
  return query
  update queue_message
  set holder = member, until = clock_timestamp() + lease_ms * interval '1 ms'
  where ctid = any (places)
  returning *;
end
$$
