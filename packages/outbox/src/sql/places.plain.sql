-- Returns the partitions and priorities that have messages. With EXISTS, MariaDB would read all messages.
select p.`partition`, l.priority
from outbox_partition as p
cross join (select -1 as priority union all select 0 union all select 1) as l
where p.`partition` in ({partitions})
  and (select 1 from outbox_message as m where m.`partition` = p.`partition` and m.priority = l.priority limit 1) is not null
