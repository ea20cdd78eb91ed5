update tx_barrier
set stamp = case when op = ? then ? else stamp end, created_at = utc_timestamp(3)
where gid = ? and branch = ? and seq = ?
