delete from inbox_seen
where rowid in (
  select rowid from inbox_seen
  where consumer = ? and seen_at < unixepoch('subsec') * 1000 - ?
  order by seen_at
  limit {limit}
)
