-- Binary columns compare byte by byte: no collation makes two identifiers one.
create table if not exists inbox_seen (
  consumer varbinary(255) not null,
  message_id varbinary(255) not null,
  result longtext character set utf8mb4,
  -- In UTC, so that sessions in different time zones agree on the age.
  seen_at datetime(3) not null default (utc_timestamp(3)),
  primary key (consumer, message_id),
  key inbox_seen_age (consumer, seen_at)
) engine = InnoDB
