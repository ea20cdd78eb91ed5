insert into quorate_idempotency_key (id, fingerprint, expires_at)
values (?, ?, {now} + {keepMs})
on conflict do nothing
