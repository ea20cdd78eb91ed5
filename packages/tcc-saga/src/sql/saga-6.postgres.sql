-- One row: the latest end among the sagas that were pruned, in milliseconds since the Unix epoch.
create table if not exists saga_instance_pruned (
  id integer primary key,
  until_ms bigint not null
)
