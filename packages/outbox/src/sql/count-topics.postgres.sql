-- Parameter: topics. Counts their messages that meet a condition, up to a limit.
select count(*)::integer as n from (
  select from unnest($1::text[]) as t (topic)
  cross join outbox_partition as p
  cross join unnest(array[1, 0, -1]) as l (priority)
  cross join lateral (
    select from outbox_message as m
    where m.partition * 3 + m.priority = p.partition * 3 + l.priority
      and (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C" > left(t.topic, 255) || chr(1)
      and (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C" < left(t.topic, 255) || chr(2)
      and {condition}
    order by (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C"
    limit {most}
  ) as found
  limit {most}
) as counted
