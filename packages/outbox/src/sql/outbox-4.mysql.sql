-- See outbox-4.sql.
create table if not exists outbox_key (
  name varbinary(520) primary key,
  series varbinary(64) not null,
  last_number bigint not null
) engine = InnoDB
