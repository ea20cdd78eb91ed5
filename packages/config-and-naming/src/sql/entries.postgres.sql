-- All entries below a prefix, with the newest revision; one row with nulls if there are none.
select state.revision as now_at, entry.key, entry.value, entry.revision,
  (select mark from config_change order by revision desc limit 1) as mark_now
from config_revision as state
left join config_entry as entry
  on starts_with(entry.key, $1::text) and (entry.expires_at is null or entry.expires_at > clock_timestamp())
order by entry.key
