-- From 001-barrier-earlier to 001-barrier. Existing times are in the session's time zone.
alter table tx_barrier modify created_at datetime(3) not null default (utc_timestamp(3));

-- Times only move forward: a row that is written meanwhile is in UTC already, and must not be pruned early.
update tx_barrier
set created_at = convert_tz(created_at, @@session.time_zone, '+00:00')
where convert_tz(created_at, @@session.time_zone, '+00:00') > created_at;
