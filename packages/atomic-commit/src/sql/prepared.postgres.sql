-- All prepared transactions of the server, the tables that each holds locks on (in this database), and the sessions that
-- wait for it. pg_blocking_pids reports them as blocked by process 0.
with lock as materialized (select * from pg_locks),
held as (
  -- The locks of a prepared transaction have no process. The one on its own id says which they are.
  select p.transaction, h.*
  from pg_prepared_xacts p
  join lock own on own.locktype = 'transactionid' and own.transactionid = p.transaction and own.granted and own.pid is null
  join lock h on h.virtualtransaction = own.virtualtransaction and h.pid is null
),
waiting as (
  select h.transaction, w.pid
  from held h
  join lock w on not w.granted and w.locktype = h.locktype
    and (
      w.transactionid = h.transactionid
      or (w.database, w.relation) = (h.database, h.relation)
      or (w.database, w.classid, w.objid, w.objsubid) = (h.database, h.classid, h.objid, h.objsubid) -- advisory locks
    )
  group by h.transaction, w.pid
)
select
  p.gid,
  p.database,
  (p.database = current_database())::int as here,
  extract(epoch from clock_timestamp() - p.prepared)::int as age,
  coalesce((
    select string_agg(distinct c.relname, ', ')
    from held h join pg_class c on c.oid = h.relation and c.relkind in ('r', 'p')
    where h.transaction = p.transaction and p.database = current_database()
  ), '') as tables,
  (select count(*) from waiting w where w.transaction = p.transaction)::int as sessions,
  coalesce((
    select max(extract(epoch from clock_timestamp() - a.query_start))
    from waiting w join pg_stat_activity a on a.pid = w.pid
    where w.transaction = p.transaction
  ), 0)::int as longest
from pg_prepared_xacts p
order by p.prepared
