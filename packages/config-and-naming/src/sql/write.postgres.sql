-- Writes the entries of a JSON array under a new revision. Needs the lock on config_revision.
with wanted as (
  select key, value, "ttlMs" as ttl_ms
  from json_to_recordset($2::text::json) as one (key text, value text, "ttlMs" bigint)
), written as (
  insert into config_entry (key, value, revision, expires_at)
  select key, value, $1::bigint, clock_timestamp() + ttl_ms * interval '1 millisecond' from wanted where value is not null
  on conflict (key) do update
    set value = excluded.value, revision = excluded.revision, expires_at = excluded.expires_at
  returning key, value
), deleted as (
  delete from config_entry where key = any (array(select key from wanted where value is null)) returning key
)
insert into config_change (revision, key, value, expired)
select $1::bigint, key, value, false from written
union all
select $1::bigint, key, null, false from deleted
on conflict (revision, key) do update set value = excluded.value, expired = false
