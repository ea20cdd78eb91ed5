-- Parameters: one array per column. The transaction has checked the leases of the keys.
with gone as (
  delete from outbox_message as m
  using unnest($1::integer[], $2::smallint[], $3::bigint[], $4::text[]) as v (partition, priority, seq, id)
  where m.partition = v.partition and m.priority = v.priority and m.seq = v.seq and m.id = v.id
  returning m.*
){kept}
select count(*)::integer as settled from gone
