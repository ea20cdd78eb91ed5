-- As in PostgreSQL; see there.
alter table saga_instance
  add column queued smallint,
  add column limit_key varbinary(256),
  add column nudged smallint not null default 0;

create index saga_instance_queue on saga_instance (queued, ended_ms, definition, limit_key, created_ms);

create table saga_instance_page (
  id varbinary(255) not null,
  page integer not null,
  steps longtext character set utf8mb4 collate utf8mb4_bin not null,
  primary key (id, page),
  foreign key (id) references saga_instance (id) on delete cascade
) engine = InnoDB;

create table saga_instance_gate (
  definition varbinary(255) primary key,
  last_key varbinary(256) not null
) engine = InnoDB
