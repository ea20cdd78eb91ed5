-- As in PostgreSQL; see there. Times are milliseconds since 1970 in the database's clock.
-- varbinary compares byte by byte, where a text collation would pad with spaces or fold case.
create table saga_instance (
  id varbinary(255) primary key,
  definition varbinary(255) not null,
  version integer not null,
  shape mediumtext character set utf8mb4 collate utf8mb4_bin not null,
  status varchar(16) character set ascii not null,
  reason varchar(16) character set ascii,
  input longtext character set utf8mb4 collate utf8mb4_bin not null,
  state longtext character set utf8mb4 collate utf8mb4_bin not null,
  error text character set utf8mb4 collate utf8mb4_bin,
  dedupe_key varbinary(255),
  limit_ms bigint not null,
  deadline_ms bigint,
  next_run_ms bigint not null,
  lease_owner varchar(255) character set utf8mb4 collate utf8mb4_bin,
  fence bigint not null,
  attempts integer not null,
  mail longtext character set utf8mb4 collate utf8mb4_bin not null,
  mail_count integer not null default 0,
  created_ms bigint not null,
  ended_ms bigint,
  unique key saga_instance_dedupe (definition, dedupe_key),
  -- Ended ones have no time left, so that the scan for what is due does not meet them.
  key saga_instance_due (ended_ms, next_run_ms)
) engine = InnoDB
