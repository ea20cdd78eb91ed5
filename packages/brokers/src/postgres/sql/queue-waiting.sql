-- Parameters: group, topic, the number to begin after, most rows.
select {history} as history, m.seq::text, id, topic, key, payload, headers, created_at
from queue_message as m
where group_name = $1 and topic = $2 and m.seq > $3::bigint
order by m.seq limit $4::integer
