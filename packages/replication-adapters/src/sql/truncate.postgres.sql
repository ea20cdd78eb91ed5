-- Parameters: name, epoch, notes, the last entry that the writer knows, the last one to keep, the notes that the writer
-- expects (null: any).
with head as (
  update quorate_replica set epoch = $2, notes = $3, last_seq = (
    select coalesce(max(seq), 0) from quorate_entry where name = $1 and seq <= $5
  )
  where name = $1 and epoch <= $2 and last_seq = $4 and notes = coalesce($6::text, notes)
  returning name
), cut as (
  delete from quorate_entry as entry using head where entry.name = head.name and entry.seq > $5
)
select count(*)::integer as count from head
