-- The use of concurrency and rate limits; see docs/formats.md. The outbox and the sagas share it, and either may create it.
create table if not exists quorate_limit (
  id text primary key,
  state text not null,
  -- From then on the row says no more than a missing one. Milliseconds since the Unix epoch.
  expires_at bigint not null
)
