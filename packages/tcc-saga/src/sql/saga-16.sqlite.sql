create index saga_instance_line on saga_instance (aside_key, priority desc, coalesce(aside_due_ms, created_ms), created_ms)
  where aside_fence = fence
