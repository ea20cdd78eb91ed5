create index /*M! if not exists */ saga_instance_line on saga_instance (aside_key, priority, aside_due_ms, created_ms, seq)
