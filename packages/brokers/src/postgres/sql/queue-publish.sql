-- Parameters: ids, topics, keys, payloads, headers, times. Returns the topics that a group waits for.
with stored as (
  insert into queue_message (group_name, id, topic, key, payload, headers, created_at)
  select g.name, m.id, m.topic, m.key, m.payload, m.headers, m.created_at
  from unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::text[], $6::double precision[])
    with ordinality as m (id, topic, key, payload, headers, created_at, place)
  join queue_group as g on g.topic = m.topic
  order by m.place
  returning topic
)
select topic from stored group by topic
