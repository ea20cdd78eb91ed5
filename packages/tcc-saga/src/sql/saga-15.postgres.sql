-- The time at which a task in a line became due, if it had a delay. The others are due since their begins.
alter table saga_instance add column aside_due_at timestamptz
