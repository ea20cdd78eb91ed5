create index saga_instance_ready on saga_instance (definition, version, priority, next_run_ms) where ended_ms is null;

create index saga_instance_turn on saga_instance (definition, priority, limit_key, created_ms)
  where queued = 1 and ended_ms is null
