-- See outbox-17.sql. Only MariaDB knows IF NOT EXISTS for an index.
create table if not exists outbox_worker (
  owner varbinary(255) primary key,
  report mediumtext character set utf8mb4 not null,
  expires_at bigint not null
) engine = InnoDB;

create index /*M! if not exists */ outbox_scheduled_topic on outbox_scheduled (topic, deliver_at);

create index /*M! if not exists */ outbox_dead_topic on outbox_dead (topic)
