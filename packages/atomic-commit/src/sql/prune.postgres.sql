delete from tx_decision
where ctid = any (array(
  select ctid from tx_decision
  where completed_at < statement_timestamp() - $1::float8 * interval '1 millisecond'
  order by completed_at
  limit {limit}
))
