-- As in PostgreSQL; see there.
alter table saga_instance add column aside_key varbinary(700), add column aside_fence bigint
