-- As in PostgreSQL; see there.
alter table saga_instance add column priority smallint not null default 0;

create table saga_instance_paused (
  definition varbinary(255) primary key
) engine = InnoDB
