// Written by `npm run embed` from src/brokers/sql/. Edit those files.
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
  'queue-drop': `-- Parameters: group, topics, most rows.
delete from queue_message
where group_name = $1 and seq = any (array(
  select seq from queue_message where group_name = $1 and topic = any ($2::text[]) order by seq limit $3::integer))`,
  'queue-free': `-- Parameters: group, topics, numbers to keep, holder; null for any. Frees messages that somebody took and has not finished.
update queue_message
set holder = null, until = null
where group_name = $1 and topic = any ($2::text[]) and holder is not null
  and seq <> all ($3::bigint[]) and (holder = $4 or $4::text is null)`,
  'queue-lease': `-- Parameters: group, the expected lease, the next one, its milliseconds. Returns a row if it was replaced. A lease that has
-- ended is the empty text.
insert into queue_lease as l (name, holder, until)
values ($1, $3, clock_timestamp() + $4 * interval '1 ms')
on conflict (name) do update set holder = excluded.holder, until = excluded.until
where case when l.until > clock_timestamp() then l.holder else '' end = $2
returning 1`,
  'queue-publish': `-- Parameters: ids, topics, keys, payloads, headers, times. Wakes the members that listen, and returns the topics that a
-- group waits for.
with stored as (
  insert into queue_message (group_name, id, topic, key, payload, headers, created_at)
  select g.name, m.id, m.topic, m.key, m.payload, m.headers, m.created_at
  from unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::text[], $6::double precision[])
    with ordinality as m (id, topic, key, payload, headers, created_at, place)
  join queue_group as g on g.topic = m.topic
  order by m.place
  returning topic
)
select topic, pg_notify('quorate_queue', '') from stored group by topic`,
  'queue-take-others': `-- Parameters: group, topics, holder, lease in milliseconds, most rows, keys to pass over. Like queue_take, for an ordered
-- group in which some keys fail.
update queue_message
set holder = $3, until = clock_timestamp() + $4::float8 * interval '1 ms'
where group_name = $1 and seq = any (array(
  select seq from queue_message
  where group_name = $1 and topic = any ($2::text[]) and key <> all ($6::text[])
    and (holder is null or until < clock_timestamp())
  order by seq limit $5::integer for update))
returning seq::text, id, topic, key, payload, headers, created_at`,
  'queue-waiting': `-- Parameters: group, topic, the number to begin after, most rows.
select m.seq::text, id, topic, key, payload, headers, created_at
from queue_message as m
where group_name = $1 and topic = $2 and m.seq > $3::bigint
order by m.seq limit $4::integer`,
} as const;
