-- See outbox-16.postgres.sql.
create table if not exists outbox_recurring (
  id varbinary(255) primary key,
  due_at bigint,
  retry_at bigint not null default 0,
  saga varbinary(255) not null default '',
  state mediumtext character set utf8mb4 not null,
  target mediumtext character set utf8mb4,
  key outbox_recurring_due (due_at, id)
) engine = InnoDB
