-- How often members have taken a message. One that comes again may have ended the process of the last.
alter table queue_message add column deliveries smallint not null default 0;

-- As in migration 4, and counts the deliveries.
create or replace function queue_take_next(
  wanted text, topics text[], member text, lease_ms float8, most integer, ordered boolean, passed text[], shares integer[]
)
returns setof queue_message
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
declare
  numbers bigint[] := queue_first(wanted, topics, member, most, passed, shares, 0);
  places tid[] := '{}';
  one_topic text;
begin
  if ordered then
    places := array(
      select m.ctid from unnest(numbers) as n, lateral (
        select ctid from queue_message
        where group_name = wanted and seq = n and (shares is not null or holder is null or until < statement_timestamp())
        for update
      ) as m
    );
  else
    -- Other members may be taking the same ones.
    while cardinality(numbers) > 0 loop
      places := array(
        select m.ctid from unnest(numbers) as n, lateral (
          select ctid from queue_message
          where group_name = wanted and seq = n and (holder is null or until < statement_timestamp())
          for update skip locked
        ) as m
      );
      exit when cardinality(places) > 0;
      numbers := queue_first(wanted, topics, member, most, passed, shares, numbers[cardinality(numbers)]);
    end loop;
  end if;
  if cardinality(passed) > 0 then
    foreach one_topic in array topics loop
      update queue_message set lane = key where ctid = any (array(
        select ctid from queue_message
        where (group_name || chr(1) || topic) collate "C" = wanted || chr(1) || one_topic and lane = ''
          and seq + 0 < coalesce(numbers[most], 9223372036854775807)
          and key = any (passed) and holder is null and octet_length(key) between 1 and 1000
        order by seq + 0 limit 1000
        for update skip locked
      ));
    end loop;
  end if;
  return query
  update queue_message
  set holder = member, until = clock_timestamp() + lease_ms * interval '1 ms', deliveries = least(deliveries, 32766) + 1
  where ctid = any (places)
  returning *;
end
$$
