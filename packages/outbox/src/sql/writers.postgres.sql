-- Returns the open transactions that have written to the outbox, or are about to.
select virtualtransaction as writer
from pg_locks
where locktype = 'relation' and relation = 'outbox_message'::regclass and mode = 'RowExclusiveLock'
  and database = (select oid from pg_database where datname = current_database())
