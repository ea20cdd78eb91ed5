delete from tx_barrier where locate(?, stamp) > 0 and gid = ? and branch = ? and op = ? and seq = ?
