-- From inbox-1-earlier to inbox-1. The server converts the times to the session's time zone.
alter table inbox_seen modify seen_at datetime(3) not null default (utc_timestamp(3));

-- Times only move forward: a row that is written meanwhile is in UTC already, and must not be pruned early.
update inbox_seen
set seen_at = convert_tz(seen_at, @@session.time_zone, '+00:00')
where convert_tz(seen_at, @@session.time_zone, '+00:00') > seen_at;
