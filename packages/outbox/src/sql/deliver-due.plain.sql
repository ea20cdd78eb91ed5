-- The messages join the end of their keys' queues, in the order in which they became due.
insert into outbox_message (`partition`, priority, key_hash, id, topic, `key`, payload, headers, created_at)
select `partition`, priority, key_hash, id, topic, `key`, payload, headers, created_at
from {due_rows}
order by deliver_at, seq
