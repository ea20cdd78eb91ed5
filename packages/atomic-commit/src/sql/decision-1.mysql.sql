-- The outcome of each transaction, written once. Recovery reads it; nothing ever changes `outcome`.
create table tx_decision (
  id varbinary(64) not null primary key,
  outcome varbinary(6) not null,
  -- The receipts of the participants that voted, by name, as JSON.
  receipts longtext character set utf8mb4 collate utf8mb4_bin not null,
  -- In UTC, so that sessions in different time zones agree on the age.
  decided_at datetime(3) not null default (utc_timestamp(3)),
  -- Set once every participant has followed it.
  completed_at datetime(3),
  key tx_decision_completed (completed_at, id)
) engine = InnoDB
