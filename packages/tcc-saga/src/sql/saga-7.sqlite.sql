-- Of a task: 1 for high, -1 for low.
alter table saga_instance add column priority integer not null default 0;

-- One row for each task that is paused.
create table saga_instance_paused (
  definition text primary key
)
