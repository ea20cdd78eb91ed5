-- See inbox-2.sql.
create table if not exists inbox_series (
  consumer varbinary(255) not null,
  series varbinary(64) not null,
  last_number bigint not null,
  primary key (consumer, series)
) engine = InnoDB
