update tx_barrier
set stamp = case when op = ? then ? else stamp end, created_at = cast(round(unixepoch('subsec') * 1000) as integer)
where gid = ? and branch = ? and seq = ?
