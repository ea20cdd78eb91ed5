insert into quorate_idempotency_key (id, fingerprint, expires_at)
values (?, ?, {now} + ?)
on conflict do nothing
