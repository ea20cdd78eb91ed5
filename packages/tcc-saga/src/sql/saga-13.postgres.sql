-- The line in which a task waits for the limits of its key. It stands there while aside_fence equals its fence.
alter table saga_instance add column aside_key text collate "C", add column aside_fence bigint
