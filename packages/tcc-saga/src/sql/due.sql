-- One scan of saga_instance_ready for each lane: see scan-starts.ts. The outer limit ends the loop before the lower priorities.
select first.id
from unnest('{2,1,0,-1}'::smallint[]) as p (priority),
  lateral (
    select lane.id
    from unnest($2::text[], $3::integer[], $7::smallint[], $8::float8[]) as w (definition, version, priority, from_ms),
      lateral (
        select s.id, s.next_run_at
        from saga_instance s
        where (coalesce(s.ended_at is null, true) or num_nulls(s.ended_at) = 1)
          and s.definition = w.definition and s.version = w.version and s.priority = w.priority
          and s.next_run_at between to_timestamp(w.from_ms / 1000) and statement_timestamp()
          and ($6::boolean or s.attempts = 0) {unlessExtended}
        order by s.next_run_at
        limit {limit}
        {lock}
      ) lane
    where w.priority = p.priority and (p.priority = 2 or w.definition not in (select definition from saga_instance_paused))
    order by lane.next_run_at
    limit {limit}
  ) first
limit {limit}
