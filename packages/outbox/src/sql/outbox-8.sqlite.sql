-- See outbox-8.postgres.sql.
create table outbox_relay_topics (
  owner text primary key,
  topics text not null
);

create table outbox_claim (
  partition_number integer not null,
  owner text not null,
  serial_number integer not null,
  topics text not null,
  lease_until integer not null,
  primary key (partition_number, owner)
)
