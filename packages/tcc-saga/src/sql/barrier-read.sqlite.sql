select reason, result, stamp, created_at as written_ms from tx_barrier where gid = ? and branch = ? and op = ? and seq = ?
