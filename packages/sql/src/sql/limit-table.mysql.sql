-- See limit-table.postgres.sql.
create table if not exists quorate_limit (
  id varbinary(64) primary key,
  state mediumtext character set utf8mb4 not null,
  expires_at bigint not null
) engine = InnoDB
