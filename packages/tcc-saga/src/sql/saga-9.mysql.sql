-- As in PostgreSQL; see there. Only MariaDB knows IF NOT EXISTS for an index.
create table if not exists saga_instance_worker (
  owner varbinary(255) primary key,
  report mediumtext character set utf8mb4 not null,
  expires_at bigint not null
) engine = InnoDB;

create index /*M! if not exists */ saga_instance_trouble on saga_instance (status, definition)
