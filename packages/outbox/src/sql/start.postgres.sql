-- Parameters: one array per column, and the text that marks a start. A message whose failure was written meanwhile is left out.
with free as materialized (
  select m.partition, m.priority, m.seq
  from unnest($1::integer[], $2::smallint[], $3::bigint[], $4::integer[], $5::text[]) as v (partition, priority, seq, attempts, id)
  join outbox_message as m using (partition, priority, seq, attempts, id)
  for no key update of m {skip}
)
update outbox_message as m set last_error = $6
from free
where m.partition = free.partition and m.priority = free.priority and m.seq = free.seq
returning m.seq::float8 as seq
