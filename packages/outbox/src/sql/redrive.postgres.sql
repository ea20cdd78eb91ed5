-- Parameter: identifiers. The messages return to the places that they had, and their keys go on. A place that was given
-- away since, because the sequence began anew, is replaced by a new one.
with revived as (
  delete from outbox_dead where id = any ($1::text[]) and reason <> 'its content was erased' returning *
),
unblocked as (
  delete from outbox_key_block as b using revived as r
  where b.partition = r.partition and b.topic = r.topic and b.key = r.key and b.reason not like 'a handler runs in %'
),
lowered as (
  update outbox_partition as p
  set first_seq = least(p.first_seq, r.seq)
  from (select partition, min(seq) as seq from revived group by partition) as r
  where p.partition = r.partition
)
insert into outbox_message (partition, priority, seq, key_hash, id, topic, key, payload, headers, last_error, created_at)
overriding system value
select r.partition, r.priority,
  case
    when row_number() over (partition by r.partition, r.seq order by r.created_at) > 1
      or exists (select from outbox_message as m where m.partition = r.partition and m.seq = r.seq)
    then nextval(pg_get_serial_sequence('outbox_message', 'seq'))
    else r.seq
  end,
  r.key_hash, r.id, r.topic, r.key, r.payload, r.headers, r.reason, r.created_at
from revived as r
returning 1 as revived
