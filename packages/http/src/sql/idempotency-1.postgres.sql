create table quorate_idempotency_key (
  -- SHA-256 of the scope and the key.
  id text primary key,
  -- SHA-256 of the request.
  fingerprint text not null,
  response text,
  -- Milliseconds since the Unix epoch.
  expires_at bigint not null
);
create index quorate_idempotency_expiry on quorate_idempotency_key (expires_at);
