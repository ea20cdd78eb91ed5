-- See outbox-12.postgres.sql.
create table if not exists outbox_job (
  name varbinary(255) primary key,
  state mediumtext character set utf8mb4 not null
) engine = InnoDB;

create table if not exists outbox_job_run (
  job varbinary(255) not null,
  run_number bigint not null,
  outcome varchar(16) character set utf8mb4 not null,
  tick_at bigint not null,
  last_tick_at bigint not null,
  ticks bigint not null,
  by_hand integer not null,
  attempts integer not null,
  started_at bigint,
  ended_at bigint not null,
  reason text character set utf8mb4,
  primary key (job, run_number)
) engine = InnoDB;

create table if not exists outbox_retained_inbox (consumer varbinary(255) primary key, keep_ms bigint) engine = InnoDB
