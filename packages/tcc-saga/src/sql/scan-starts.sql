-- The time of the first due row in each lane, locked or not, and the transactions that may still add an earlier one.
select date_part('epoch', statement_timestamp()) * 1000 as now_ms,
  (select txid_current())::float8 as own_xid,
  txid_snapshot_xmin(txid_current_snapshot())::float8 as oldest_xid,
  (
    select date_part('epoch', s.next_run_at) * 1000
    from saga_instance s
    where (coalesce(s.ended_at is null, true) or num_nulls(s.ended_at) = 1)
      and s.definition = lane.definition and s.version = lane.version and s.priority = lane.priority
      and s.next_run_at between to_timestamp(lane.from_ms / 1000) and statement_timestamp()
    order by s.next_run_at
    limit 1
  ) as first_ms
from unnest($1::text[], $2::integer[], $3::smallint[], $4::float8[]) with ordinality as lane (definition, version, priority, from_ms, at)
order by lane.at
