delete from tx_barrier
where rowid in (
  select rowid from tx_barrier
  where created_at < unixepoch('subsec') * 1000 - ?
  order by created_at
  limit {limit}
)
