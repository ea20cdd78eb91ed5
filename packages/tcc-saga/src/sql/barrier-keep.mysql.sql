update tx_barrier set result = ? where locate(?, stamp) > 0 and gid = ? and branch = ? and op = ? and seq = ?
