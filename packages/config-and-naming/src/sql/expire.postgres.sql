-- Removes what has expired, under a new revision. Needs the lock on config_revision.
with gone as (
  delete from config_entry where expires_at <= statement_timestamp() returning key
)
insert into config_change (revision, key, value, expired) select $1::bigint, key, null, true from gone
