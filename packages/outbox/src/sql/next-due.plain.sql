-- For each partition, the milliseconds until its next scheduled message is due; null without any.
-- MySQL sorts the whole partition unless the order names both columns of the index.
select p.`partition`, (
  select s.deliver_at from outbox_scheduled as s where s.`partition` = p.`partition`
  order by s.`partition`, s.deliver_at limit 1
) - {now} as next_ms
from outbox_partition as p
where p.`partition` in ({partitions})
