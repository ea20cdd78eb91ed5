-- The lock keeps two calls of a new incarnation from both replacing the rows.
select reason, result::text as result, stamp, floor(extract(epoch from created_at) * 1000)::float8 as written_ms
from tx_barrier
where gid = $1 and branch = $2 and op = $3 and seq = $4
for update
