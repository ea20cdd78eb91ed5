create table if not exists quorate_idempotency_key (
  -- SHA-256 of the scope and the key.
  id varbinary(64) not null primary key,
  -- SHA-256 of the request.
  fingerprint varbinary(64) not null,
  response longtext character set utf8mb4,
  -- Milliseconds since the Unix epoch.
  expires_at bigint not null,
  key quorate_idempotency_expiry (expires_at)
) engine = InnoDB
