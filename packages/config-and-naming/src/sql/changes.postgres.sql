-- The changes after a revision below a prefix, with the state of the whole store; one row with nulls if nothing.
select state.revision, state.history_after, change.revision as changed_at, change.key, change.value, change.mark,
  change.expired::int as expired,
  (select mark from config_change where revision <= $1::bigint order by revision desc limit 1) as mark_after,
  (select mark from config_change order by revision desc limit 1) as mark_now,
  coalesce((select min(expires_at) from config_entry) <= statement_timestamp(), false)::int as has_expired
from config_revision as state
left join config_change as change
  on $1::bigint >= state.history_after and change.revision > $1::bigint and starts_with(change.key, $2::text)
order by change.revision, change.key
