-- A locking read sees what is committed now; the snapshot of REPEATABLE READ may be older than the row.
select convert(reason using utf8mb4) as reason, result, stamp,
  timestampdiff(microsecond, '1970-01-01', created_at) div 1000 as written_ms
from tx_barrier
where gid = ? and branch = ? and op = ? and seq = ?
lock in share mode
