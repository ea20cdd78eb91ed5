-- Without the advisory lock, a repeat would wait for the row of a request that is still running.
insert into quorate_idempotency_key (id, fingerprint, expires_at)
select $1::text, $2::text, {now} + $3::text::bigint
where pg_try_advisory_xact_lock($4::text::bigint)
on conflict do nothing
returning {rights}
