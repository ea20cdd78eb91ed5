-- Reads what one of the two functions of migration 8 returns. The first row names the server.
select m.partition, m.priority, m.seq::float8 as seq, m.key_hash as "keyHash", m.id, m.topic, m.key, m.payload::text as payload,
  m.headers::text as headers, m.attempts, date_part('epoch', m.created_at) * 1000 as "createdAt", m.is_last::integer as "isLast",
  case when m.ordinality = 1 then {history} end as history
from {rows} with ordinality as m
