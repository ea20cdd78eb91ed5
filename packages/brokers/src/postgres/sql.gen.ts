// Written by `npm run generate` from src/postgres/sql/. Edit those files.
export const sql = {
  'queue-1.postgres': `-- The groups that wait for a topic.
create table queue_group (
  topic text not null,
  name text not null,
  primary key (topic, name)
);
-- The member that receives for a group that keeps the order of its keys.
create table queue_lease (
  name text primary key,
  holder text not null,
  until timestamptz not null
);
-- One row for each message and group, deleted when the group is done with it.
create table queue_message (
  group_name text not null,
  seq bigint generated always as identity,
  id text not null,
  topic text not null,
  key text not null,
  payload text not null,
  headers text not null,
  created_at double precision not null,
  holder text,
  until timestamptz,
  primary key (group_name, seq)
)`,
  'queue-2.postgres': `-- Takes the first messages that nobody holds. A group in order must not skip a message that is locked for a moment.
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
$$`,
  'queue-3.postgres': `-- Like queue_take, for a member that has some of the 64 partitions of an ordered group. Their messages are its own, whoever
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
$$`,
  'queue-4.postgres': `-- The messages of a group and topic wait in one lane, which has no name. Those of a failing key move to a lane that is named
-- after it, so that a poll passes over them in one step. Lanes decide only what is read, never the order.
alter table queue_message add column lane text collate "C" not null default '';

-- It has expressions, so that no other statement prefers it to the primary key.
create index queue_message_lane on queue_message ((group_name || chr(1) || topic) collate "C", lane, (seq + 0));

-- The first numbers above \`after\` that the member may take. \`shares\` are its partitions, if the group has some: their messages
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

-- Takes the first messages that nobody holds, except those of the keys in \`passed\`, of which it moves up to 1,000 for each topic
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

drop function queue_take_share`,
  'queue-5.postgres': `-- How often members have taken a message. One that comes again may have ended the process of the last.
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
$$`,
  'queue-6.postgres': `-- Members call queue_take_next.
drop function if exists queue_take(text, text[], text, float8, integer, boolean)`,
  'queue-drop': `-- Parameters: group, topics, most rows.
delete from queue_message
where group_name = $1 and seq = any (array(
  select seq from queue_message where group_name = $1 and topic = any ($2::text[]) order by seq limit $3::integer))`,
  'queue-free': `-- Parameters: group, its topics as queue_message_lane has them, numbers to keep, holder; null for any. Frees messages that
-- somebody took and has not finished.
update queue_message
set holder = null, until = null
where group_name = $1 and (group_name || chr(1) || topic) collate "C" = any ($2::text[]) and holder is not null
  and seq <> all ($3::bigint[]) and (holder = $4 or $4::text is null)`,
  'queue-lease': `-- Parameters: group, the expected lease, the next one, its milliseconds. Returns a row if it was replaced. A lease that has
-- ended is the empty text.
insert into queue_lease as l (name, holder, until)
values ($1, $3, clock_timestamp() + $4 * interval '1 ms')
on conflict (name) do update set holder = excluded.holder, until = excluded.until
where case when l.until > clock_timestamp() then l.holder else '' end = $2
returning 1`,
  'queue-publish': `-- Parameters: ids, topics, keys, payloads, headers, times. Returns the topics that a group waits for.
with stored as (
  insert into queue_message (group_name, id, topic, key, payload, headers, created_at)
  select g.name, m.id, m.topic, m.key, m.payload, m.headers, m.created_at
  from unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::text[], $6::double precision[])
    with ordinality as m (id, topic, key, payload, headers, created_at, place)
  join queue_group as g on g.topic = m.topic
  order by m.place
  returning topic
)
select topic from stored group by topic`,
  'queue-waiting': `-- Parameters: group, topic, the number to begin after, most rows.
select {history} as history, m.seq::text, id, topic, key, payload, headers, created_at
from queue_message as m
where group_name = $1 and topic = $2 and m.seq > $3::bigint
order by m.seq limit $4::integer`,
} as const;
