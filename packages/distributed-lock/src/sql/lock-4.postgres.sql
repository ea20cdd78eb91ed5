-- quorate_lock_take for a single key, together with the comparison of timelines that lease-timeline.ts explains. The statement
-- that does both takes longer to plan than to run. The result is a JSON array: the columns of quorate_lock_take after `n`, the
-- present timeline, and the recorded one. If those two differ, it grants nothing.
create function quorate_lock_take_one(hex text, least_fence bigint, head text, lease_ms bigint, tail text)
returns text
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
#variable_conflict use_variable
declare
  present bigint := ('x' || left(pg_walfile_name(case when not pg_is_in_recovery() then '0/1'::pg_lsn end), 8))::bit(32)::bigint;
  at_ms double precision := date_part('epoch', clock_timestamp()) * 1000;
  answer text;
begin
  -- Most locks have a row already, which nobody holds.
  update quorate_lock l
  set fence = greatest(free.fence, f.fence) + 1,
    state = head || (ceil(at_ms)::bigint + lease_ms)::text || ',' || (greatest(free.fence, f.fence) + 1)::text || tail,
    changed_at = clock_timestamp()
  from quorate_lock_floor f,
    lateral (
      select ctid, fence from quorate_lock
      where key = decode(hex, 'hex') and state = '' and greatest(fence, f.fence) >= least_fence
        and present = (select fence from quorate_lock where key = '')
      for update skip locked
    ) free
  where f.id = 1 and l.ctid = free.ctid
  returning json_build_array(free.fence, '', f.fence, at_ms, l.state, present, present) into answer;
  if found then
    return answer;
  end if;

  return (
    select json_build_array(t.fence, t.state, t.floor, t.now_ms, t.taken, present, recorded)
    from (select (select fence from quorate_lock where key = '') as recorded offset 0) timeline,
      quorate_lock_take(hex, case when present <> recorded then null else least_fence::text end, head, lease_ms::text, tail) t
  );
end
$$
