-- The outcome of each transaction, written once. Recovery reads it; nothing ever changes `outcome`.
create table tx_decision (
  id text primary key,
  outcome text not null check (outcome in ('commit', 'abort')),
  -- The receipts of the participants that voted, by name.
  receipts json not null,
  decided_at timestamptz not null default clock_timestamp(),
  -- Set once every participant has followed it.
  completed_at timestamptz
);

create index tx_decision_open on tx_decision (id text_pattern_ops) where completed_at is null;
create index tx_decision_completed on tx_decision (completed_at);
