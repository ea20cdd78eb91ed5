-- As in PostgreSQL; see there.
alter table saga_instance add column aside_due_ms bigint
