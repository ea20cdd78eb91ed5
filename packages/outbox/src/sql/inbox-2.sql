-- The highest number that a consumer has taken of each series of numbered messages.
create table inbox_series (
  consumer text not null,
  series text not null,
  last_number bigint not null,
  primary key (consumer, series)
)
