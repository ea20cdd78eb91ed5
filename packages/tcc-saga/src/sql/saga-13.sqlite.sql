-- As in PostgreSQL; see there.
alter table saga_instance add column aside_key text;

alter table saga_instance add column aside_fence integer
