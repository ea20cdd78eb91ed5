insert or ignore into tx_barrier (gid, branch, op, seq, reason, stamp) values (?, ?, ?, ?, ?, ?)
