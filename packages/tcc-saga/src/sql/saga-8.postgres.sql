-- A statement that repeats this coalesce cannot use saga_instance_due, along which it would read the backlogs of all definitions.
-- It differs from the coalesce of the statements that find a row by its id, so that those cannot scan this index.
create index saga_instance_ready on saga_instance (definition, version, priority, next_run_at)
  where coalesce(ended_at is null, true);

create index saga_instance_turn on saga_instance (definition, priority, limit_key, created_at)
  where queued = 1 and ended_at is null
