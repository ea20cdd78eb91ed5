-- The server lists the prepared transactions of all its databases, and each can only be ended in its own.
select left(gid, -length($2)) as id
from pg_prepared_xacts
where database = current_database() and starts_with(gid, $1) and right(gid, length($2)) = $2
