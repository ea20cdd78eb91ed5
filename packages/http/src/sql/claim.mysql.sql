/*M! set statement innodb_lock_wait_timeout = 1 for */
insert ignore into quorate_idempotency_key (id, fingerprint, expires_at)
values (?, ?, {now} + {keepMs})
