-- The history that a position in `tx_log_position` belongs to: in that log, this client committed at `log_index`.
create table tx_log_history (
  prefix varbinary(255) not null primary key,
  client varbinary(64) not null,
  log_index bigint not null
) engine = InnoDB
