create index /*M! if not exists */ saga_instance_aside on saga_instance (aside_key, priority, created_ms, seq)
