create index saga_instance_aside on saga_instance (aside_key, priority desc, created_ms) where aside_fence = fence
