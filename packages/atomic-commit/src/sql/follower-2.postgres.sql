-- The history that a position in `tx_log_position` belongs to: in that log, this client committed at `log_index`.
create table tx_log_history (
  prefix text primary key,
  client text not null,
  log_index bigint not null
)
