-- The last number of each topic, key and priority, for outboxes that number their messages. A row may be deleted at any time:
-- its key then begins a new series.
create table outbox_key (
  name text primary key,
  series text not null,
  last_number bigint not null
)
