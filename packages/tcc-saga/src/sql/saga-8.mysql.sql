create index saga_instance_ready on saga_instance (ended_ms, definition, version, priority, next_run_ms);

create index saga_instance_turn on saga_instance (queued, ended_ms, definition, priority, limit_key, created_ms)
