-- See outbox-8.postgres.sql.
create table if not exists outbox_relay_topics (
  owner varbinary(255) primary key,
  topics mediumtext character set utf8mb4 not null
) engine = InnoDB;

create table if not exists outbox_claim (
  partition_number int not null,
  owner varbinary(255) not null,
  serial_number int not null,
  topics mediumtext character set utf8mb4 not null,
  lease_until bigint not null,
  primary key (partition_number, owner)
) engine = InnoDB
