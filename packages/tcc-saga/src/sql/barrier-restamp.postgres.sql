update tx_barrier
set stamp = case when op = $1 then $2 else stamp end, created_at = clock_timestamp()
where gid = $3 and branch = $4 and seq = $5
