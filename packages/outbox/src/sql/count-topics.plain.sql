-- Parameters: topics. Counts their messages that meet a condition, up to a limit.
select count(*) as n from (
  select 1 as one from outbox_partition as p
  cross join (select -1 as priority union all select 0 union all select 1) as l
  {join} outbox_message as m {by_key}
  where m.`partition` = p.`partition` and m.priority = l.priority and m.topic in ({topics}) and {condition}
  limit {most}
) as counted
