-- Its coordinator learns of the message with its next write or renewal; otherwise it is due at once.
update saga_instance
set mail = mail || $2 || E'\n',
  mail_count = mail_count + $4::integer,
  next_run_at = case when lease_owner is null then least(next_run_at, clock_timestamp()) else next_run_at end
-- See store.sql for the `case`.
where id = $1 and case when ended_at is null then true else false end and mail_count < $3::integer
returning id
