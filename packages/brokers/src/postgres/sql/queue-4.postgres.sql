-- The messages of a group and topic wait in one lane, which has no name. Those of a failing key move to a lane that is named
-- after it, so that a poll passes over them in one step. Lanes decide only what is read, never the order.
alter table queue_message add column lane text collate "C" not null default '';

-- It has expressions, so that no other statement prefers it to the primary key.
create index queue_message_lane on queue_message ((group_name || chr(1) || topic) collate "C", lane, (seq + 0));

-- The first numbers above `after` that the member may take. `shares` are its partitions, if the group has some: their messages
-- are its own, whoever has marked them before. It is stable, so that all lanes are read in one snapshot.
--
-- The settings bind the planner to the indexes. A queue's statistics mostly say that it is empty.
create function queue_first(wanted text, topics text[], member text, most integer, passed text[], shares integer[], after bigint)
returns bigint[]
language plpgsql stable
set enable_bitmapscan = off
set enable_seqscan = off
set enable_sort = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
declare
  numbers bigint[] := '{}';
  one_topic text;
  one_lane text;
begin
  foreach one_topic in array topics loop
    one_lane := '';
    while one_lane is not null loop
      if one_lane = '' or (one_lane <> all (passed) and (shares is null or (hashtext(one_lane) & 63) = any (shares))) then
        numbers := array(
          select unnest(numbers) union (
            select seq from queue_message
            where (group_name || chr(1) || topic) collate "C" = wanted || chr(1) || one_topic and lane = one_lane
              and seq + 0 > after and seq + 0 < coalesce(numbers[most], 9223372036854775807) and key <> all (passed)
              and case when shares is null then holder is null or until < statement_timestamp()
                else holder is distinct from member and (hashtext(key) & 63) = any (shares) end
            order by seq + 0 limit most
          )
          order by 1 limit most
        );
      end if;
      one_lane := (
        select lane from queue_message
        where (group_name || chr(1) || topic) collate "C" = wanted || chr(1) || one_topic and lane > one_lane
        order by lane limit 1
      );
    end loop;
  end loop;
  return numbers;
end
$$
;

-- Takes the first messages that nobody holds, except those of the keys in `passed`, of which it moves up to 1,000 for each topic
-- to their lanes. A group in order must not skip a message that is locked for a moment. Earlier releases call queue_take.
create function queue_take_next(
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
  set holder = member, until = clock_timestamp() + lease_ms * interval '1 ms'
  where ctid = any (places)
  returning *;
end
$$
;

drop function queue_take_share
