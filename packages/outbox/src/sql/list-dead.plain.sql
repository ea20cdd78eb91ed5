-- Parameters: topic twice, then those of the place after which to begin.
select `partition`, seq, id, topic, `key`, payload, headers, attempts, reason, created_at, died_at
from outbox_dead
where (length(?) = 0 or topic = ?) and {behind}
order by `partition`, seq, id
limit {limit}
