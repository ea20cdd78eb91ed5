/*M! set statement innodb_lock_wait_timeout = 1 for */
insert ignore into quorate_idempotency_key (id, fingerprint, expires_at)
values
  (?, ?, {now} + ?),
  -- The same id, so this row is never stored. It overflows if the first row took longer than the given microseconds.
  (?, '', 0 * (~0 + (timestampdiff(microsecond, now(6), sysdate(6)) > ?)))
