-- Parameters: name, epoch, notes, the last entry that the writer knows, the last one from now on, the entries by
-- column, and the notes that the writer expects (null: any).
-- Writes all or, where the head is not as the writer thinks, nothing.
with head as (
  update quorate_replica set epoch = $2, notes = $3, last_seq = $5
  where name = $1 and epoch <= $2 and last_seq = $4 and notes = coalesce($12::text, notes)
  returning name
), written as (
  insert into quorate_entry (name, seq, epoch, at_ms, hash, key, value)
  select head.name, entry.*
  from head, unnest($6::bigint[], $7::bigint[], $8::bigint[], $9::text[], $10::text[], $11::bytea[]) as entry
)
select count(*)::integer as count from head
