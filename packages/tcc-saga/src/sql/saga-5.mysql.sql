-- As in PostgreSQL; see there.
create table saga_instance_label (
  label varbinary(320) not null,
  id varbinary(255) not null,
  primary key (label, id),
  key saga_instance_label_id (id),
  foreign key (id) references saga_instance (id) on delete cascade
) engine = InnoDB;

create table saga_instance_progress (
  id varbinary(255) primary key,
  fence bigint not null,
  steps longtext character set utf8mb4 collate utf8mb4_bin not null,
  foreign key (id) references saga_instance (id) on delete cascade
) engine = InnoDB
