-- The limit is written into the text, because MySQL refuses numbers as mysql2 bound them before 3.24.
delete from tx_barrier
where created_at < utc_timestamp(3) - interval ? * 1000 microsecond
order by created_at
limit {limit}
