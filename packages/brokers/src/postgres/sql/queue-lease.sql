-- Parameters: group, the expected lease, the next one, its milliseconds. Returns a row if it was replaced. A lease that has
-- ended is the empty text.
insert into queue_lease as l (name, holder, until)
values ($1, $3, clock_timestamp() + $4 * interval '1 ms')
on conflict (name) do update set holder = excluded.holder, until = excluded.until
where case when l.until > clock_timestamp() then l.holder else '' end = $2
returning 1
