create index saga_instance_aside on saga_instance (aside_key, priority desc, created_at) where aside_fence = fence
