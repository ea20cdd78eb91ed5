-- Parameters: name, up to where, up to where tombstones may go, the same of the call before.
-- The statistics may be from before this copy was filled, and a join that is planned for one row takes minutes. So the subquery
-- hides the name from the planner, and each key is looked up as an ordered range, which only the index on keys can deliver.
with written as (
  select array_agg(key) as keys, array_agg(seq) as seqs
  from (
    select key, max(seq) as seq
    from quorate_entry
    where name = (select $1::text) and seq > $4 and seq <= $2 and key <> ''
    group by key
  ) as newest
)
delete from quorate_entry
where ctid = any (array(
  select entry.ctid
  from written, unnest(keys, seqs) as newest (key, seq), lateral (
    select ctid, seq from quorate_entry
    where name = (select $1::text) and key between newest.key and newest.key
    order by key offset 0
  ) as entry
  where entry.seq < newest.seq
  union all
  select ctid from quorate_entry
  where name = (select $1::text) and value is null and key <> '' and seq > $5 and seq <= $3
))
