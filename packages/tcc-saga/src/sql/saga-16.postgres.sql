-- The predicate is spelled unlike that of saga_instance_aside, so that the planner cannot take that index and sort a whole line.
create index saga_instance_line on saga_instance (aside_key, priority desc, greatest(aside_due_at, created_at), created_at)
  where aside_fence - fence = 0
