-- Takes the first messages that nobody holds. A group in order must not skip a message that is locked for a moment.
--
-- The settings bind the planner to the primary key. A queue's statistics mostly say that it is empty, so it would read and
-- sort the whole backlog for each batch.
create function queue_take(wanted text, topics text[], member text, lease_ms float8, most integer, ordered boolean)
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
  execute format(
    'select array(
      select ctid from queue_message
      where group_name = $1 and topic = any ($2) and (holder is null or until < clock_timestamp())
      order by seq limit $3 for update %s)',
    case when not ordered then 'skip locked' end
  ) into places using wanted, topics, most;
  return query
  update queue_message
  set holder = member, until = clock_timestamp() + lease_ms * interval '1 ms'
  where ctid = any (places)
  returning *;
end
$$
