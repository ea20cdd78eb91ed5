-- How far this database follows an ordered log: it holds the effects of all entries up to `log_index`.
create table tx_log_position (
  -- The beginning of the keys that belong to this database.
  prefix text primary key,
  log_index bigint not null
)
