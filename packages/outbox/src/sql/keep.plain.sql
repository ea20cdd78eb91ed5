-- Copies published messages in their order, before they are deleted.
insert into outbox_published (priority, id, topic, `key`, payload, headers, created_at, published_at)
select priority, id, topic, `key`, payload, headers, created_at, {now}
from {rows}
order by seq
