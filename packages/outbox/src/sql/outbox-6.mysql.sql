-- See outbox-6.postgres.sql.
create table if not exists outbox_published (
  seq bigint not null auto_increment primary key,
  priority tinyint not null,
  id varbinary(255) not null,
  topic varbinary(255) not null,
  `key` varbinary(255) not null,
  payload longtext character set utf8mb4 collate utf8mb4_bin not null,
  headers mediumtext character set utf8mb4 not null,
  created_at bigint not null,
  published_at bigint not null,
  key outbox_published_age (published_at)
) engine = InnoDB
