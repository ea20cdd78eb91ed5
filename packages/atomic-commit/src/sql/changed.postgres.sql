-- Tells whether this transaction has changes. A write to a foreign table takes no transaction id, only a lock.
select case
  when pg_current_xact_id_if_assigned() is not null then true
  when not exists (select from pg_foreign_table) then false
  else exists (
    select from pg_locks join pg_foreign_table on ftrelid = relation
    where pid = pg_backend_pid() and mode in ('RowExclusiveLock', 'AccessExclusiveLock')
  )
end::int as changed
