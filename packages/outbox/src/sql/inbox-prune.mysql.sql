-- The limit is written into the text, because MySQL refuses numbers as mysql2 bound them before 3.24.
delete from inbox_seen
where consumer = ? and seen_at < utc_timestamp(3) - interval ? * 1000 microsecond
order by seen_at
limit {limit}
