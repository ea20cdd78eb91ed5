// Written by `npm run generate` from src/sql/. Edit those files.
export const sql = {
  'guard-read.mysql': `select
  fence
from
  quorate_lock_guard
where
  \`key\` = ?
for update`,
  'guard.mysql': `insert into quorate_lock_guard (\`key\`, fence)
values
  (?, ?)
on duplicate key update
  fence = greatest(fence, ?)`,
  'guard.postgres': `with
  guard as (
    insert into quorate_lock_guard as g (key, fence)
    values
      ($1, $2)
    on conflict (key) do update
    set
      fence = excluded.fence
    where
      g.fence <= excluded.fence
    returning
      1
  )
select
  set_config(
    'quorate.fence',
    case
      when exists (select from guard) and current_setting('quorate.fence', true) is distinct from 'stale' then 'held'
      else 'stale'
    end,
    true
  ) as state`,
  'guard.sqlite': `insert into quorate_lock_guard (key, fence)
values (?, ?)
on conflict (key) do update
set
  fence = excluded.fence
where
  fence <= excluded.fence`,
  'lease-insert.mysql': `insert ignore into quorate_lock (\`key\`, fence, state, changed_at)
select
  ?,
  ?,
  ?,
  utc_timestamp(6)
from
  quorate_lock_floor
where
  id = 1
  and fence = ?
lock in share mode`,
  'lease-insert.postgres': `insert into quorate_lock (key, fence, state)
select
  $1,
  $3,
  $4
from
  quorate_lock_floor
where
  id = 1
  and fence = $2
  and {onTimeline}
for share
on conflict do nothing`,
  'lease-insert.sqlite': `insert into quorate_lock (key, fence, state, changed_at)
select
  ?,
  ?,
  ?,
  unixepoch('subsec')
from
  quorate_lock_floor
where
  id = 1
  and fence = ?
on conflict do nothing`,
  'lease-lift.postgres': `-- Replaces the recorded timeline by the present one, and lifts the floor above all fences. Of several clients, only the first does so.
with noted as (
  update quorate_lock
  set
    fence = $2,
    changed_at = clock_timestamp()
  where
    key = ''
    and fence = $1
    and {onTimeline}
  returning 1
)
update quorate_lock_floor
set
  fence = greatest(fence, (select max(fence) from quorate_lock where key <> '')) + $3::bigint
where
  id = 1
  and $3::bigint > 0
  and exists (select from noted)`,
  'lease-prune-find.mysql': `select
  hex(\`key\`) as hex,
  fence
from
  quorate_lock
where
  \`key\` > ?
  and state = ''
  and changed_at < utc_timestamp(6) - interval ? microsecond
order by
  \`key\``,
  'lease-prune.postgres': `delete from quorate_lock
where
  key = any (array(
    select
      key
    from
      quorate_lock
    where
      key > $3
      and state = ''
      and changed_at < statement_timestamp() - make_interval(secs => $1::double precision / 1000)
    order by
      key
    limit
      $2
    for update skip locked
  ))
returning
  encode(key, 'hex') as hex,
  fence`,
  'lease-prune.sqlite': `delete from quorate_lock
where
  key in (
    select
      key
    from
      quorate_lock
    where
      state = ''
      and changed_at < unixepoch('subsec') - ? / 1000.0
      and key > ?
    order by
      key
    limit
      ?
  )
returning
  hex(key) as hex,
  fence`,
  'lease-read.mysql': `select
  l.fence,
  l.state,
  f.fence as floor,
  timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) / 1000 as now_ms
from
  quorate_lock_floor f
  left join quorate_lock l on l.\`key\` = ?
where
  f.id = 1`,
  'lease-read.postgres': `select
  l.fence,
  l.state,
  f.fence as floor,
  (extract(epoch from clock_timestamp()) * 1000)::double precision as now_ms
from
  quorate_lock_floor f
  left join quorate_lock l on l.key = $1
where
  f.id = 1`,
  'lease-read.sqlite': `select
  l.fence,
  l.state,
  f.fence as floor,
  round(unixepoch('subsec') * 1000) as now_ms
from
  quorate_lock_floor f
  left join quorate_lock l on l.key = ?
where
  f.id = 1`,
  'lease-tell.postgres': `with written as (
  update quorate_lock
  set
    fence = $3,
    state = $4,
    changed_at = clock_timestamp()
  where
    key = $1
    and fence = $2
    and (state = '') = $5::boolean
    and {onTimeline}
  returning 1
)
select
  pg_notify(t.channel, t.payload)
from
  written,
  unnest($6::text[], $7::text[]) as t (channel, payload)`,
  'lease-write.mysql': `update quorate_lock
set
  fence = ?,
  state = ?,
  changed_at = utc_timestamp(6)
where
  \`key\` = ?
  and fence = ?`,
  'lease-write.postgres': `update quorate_lock
set
  fence = $3,
  state = $4,
  changed_at = clock_timestamp()
where
  key = $1
  and fence = $2
  and (state = '') = $5::boolean
  and {onTimeline}`,
  'lease-write.sqlite': `update quorate_lock
set
  fence = ?,
  state = ?,
  changed_at = unixepoch('subsec')
where
  key = ?
  and fence = ?`,
  'lock-1.mysql': `create table if not exists quorate_lock (
  \`key\` varbinary(255) not null primary key,
  fence bigint not null,
  state longtext character set ascii not null,
  -- UTC. A timestamp would take it for the time of the session, whose zone leaves out an hour a year.
  changed_at datetime(6) not null
) engine = InnoDB;

create table if not exists quorate_lock_floor (
  id integer not null primary key,
  fence bigint not null
) engine = InnoDB;

insert ignore into quorate_lock_floor values (1, 0);

create table if not exists quorate_lock_guard (
  \`key\` varbinary(255) not null primary key,
  fence bigint not null
) engine = InnoDB;`,
  'lock-1.postgres': `create table quorate_lock (
  key bytea primary key,
  fence bigint not null,
  state text not null,
  changed_at timestamptz not null default clock_timestamp()
) with (fillfactor = 50);

create table quorate_lock_floor (
  id integer primary key check (id = 1),
  fence bigint not null
);

insert into quorate_lock_floor values (1, 0);

create sequence quorate_lock_fence;

-- Has its row until a crash or a failover, which may also take back what the sequence gave last.
create unlogged table quorate_lock_since_crash (id integer primary key check (id = 1));

insert into quorate_lock_since_crash values (1);

create table quorate_lock_guard (
  key bytea primary key,
  fence bigint not null
) with (fillfactor = 50);`,
  'lock-1.sqlite': `create table quorate_lock (
  key blob not null primary key,
  fence integer not null,
  state text not null,
  -- Seconds since the Unix epoch.
  changed_at real not null
) without rowid;

create table quorate_lock_floor (
  id integer primary key check (id = 1),
  fence integer not null
);

insert into quorate_lock_floor values (1, 0);

create table quorate_lock_guard (
  key blob not null primary key,
  fence integer not null
) without rowid;`,
  'lock-2.postgres': `-- Refuses statements of transactions that have not stated a fence, and of those whose fence was stale.
create function quorate_lock_check_fence () returns trigger language plpgsql as $$
declare
  state text := coalesce(current_setting('quorate.fence', true), '');
begin
  if state = 'held' or (state = '' and tg_argv[0] = 'allow') then
    return null;
  end if;
  if state = 'stale' then
    raise exception 'a former holder of a lock may not write to %: its fence is stale', tg_table_name
      using errcode = 'QF002', hint = 'Let the StaleFenceError roll back the transaction.';
  end if;
  raise exception 'a write to the fenced table % needs a fence', tg_table_name
    using errcode = 'QF001', hint = 'Call fenceGuard(tx, key, lease.fence) first in the transaction.';
end
$$;`,
  'lock-3.postgres': `-- Claims and releases of lease rows that nobody else wants. They are functions because planning their statements takes longer
-- than running them. Each parameter has a line for each key, and keys are in hex.

-- Grants locks that nobody holds, and reads their rows as they were before. \`least_fences\` are the highest that the client has
-- seen. \`heads\` and \`tails\` stand around the end of the lease and the fence in the new state.
--
-- It waits only for other inserts, in the order of keys and before it locks a row. Locked rows are skipped.
create function quorate_lock_take(keys text, least_fences text, heads text, leases_ms text, tails text)
returns table (n bigint, fence bigint, state text, floor bigint, now_ms double precision, taken text)
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
#variable_conflict use_column
declare
  present double precision := date_part('epoch', clock_timestamp()) * 1000;
begin
  return query
  with
    seen as materialized (
      select
        a.n,
        decode(a.hex, 'hex') as key,
        l.fence,
        l.state,
        f.fence as floor,
        case when coalesce(l.state, '') = '' and greatest(l.fence, f.fence) >= a.least_fence::bigint then
          a.head || (ceil(present)::bigint + a.lease_ms::bigint)::text || ',' || (greatest(l.fence, f.fence) + 1)::text || a.tail
        end as claim
      from
        unnest(
          string_to_array(keys, chr(10)), string_to_array(least_fences, chr(10)), string_to_array(heads, chr(10)),
          string_to_array(leases_ms, chr(10)), string_to_array(tails, chr(10))
        ) with ordinality as a (hex, least_fence, head, lease_ms, tail, n)
        join quorate_lock_floor f on f.id = 1
        -- The limit keeps this a lookup for each key.
        left join lateral (select fence, state from quorate_lock where key = decode(a.hex, 'hex') limit 1) l on true
    ),
    inserted as (
      insert into quorate_lock (key, fence, state)
      select key, floor + 1, claim
      from seen
      where
        claim is not null
        and fence is null
        and floor = (select fence from quorate_lock_floor where id = 1 for share skip locked)
      order by key
      on conflict do nothing
      returning key, state
    ),
    updated as (
      update quorate_lock l
      set fence = greatest(seen.fence, seen.floor) + 1, state = seen.claim, changed_at = clock_timestamp()
      from
        seen,
        lateral (
          select ctid from quorate_lock
          where key = seen.key and fence = seen.fence and seen.claim is not null
          for update skip locked
        ) free
      where l.ctid = free.ctid and (select count(*) from inserted) >= 0
      returning l.key, l.state
    )
  select n, fence, state, floor, present,
    case when ((key, claim) in (select * from inserted union all select * from updated)) is true then claim end
  from seen;
end
$$
;

-- Frees rows that are still as given, and returns their places in the lists, from 1 on. Locked rows are skipped.
create function quorate_lock_free(keys text, fences text, states text)
returns setof integer
language plpgsql
set enable_bitmapscan = off
set enable_seqscan = off
set plan_cache_mode = force_generic_plan
set jit = off
as $$
begin
  return query
  update quorate_lock l
  set fence = l.fence + 1, state = '', changed_at = clock_timestamp()
  from
    unnest(string_to_array(keys, chr(10)), string_to_array(fences, chr(10)), string_to_array(states, chr(10)))
      with ordinality as a (hex, fence, state, n),
    lateral (
      select ctid from quorate_lock
      where key = decode(a.hex, 'hex') and fence = a.fence::bigint and state = a.state
      for update skip locked
    ) held
  where l.ctid = held.ctid
  returning a.n::integer;
end
$$`,
  'lock-4.postgres': `-- quorate_lock_take for a single key, together with the comparison of timelines that lease-timeline.ts explains. The statement
-- that does both takes longer to plan than to run. The result is a JSON array: the columns of quorate_lock_take after \`n\`, the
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
$$`,
  'session-batch.postgres': `with
  asynchronous_commit as materialized (
    select set_config('synchronous_commit', 'off', true)
  )
select
  case
    when current_setting('quorate.lock_session', true) = $3 then case kind
      when 'lock' then case
        when pg_try_advisory_lock(id) then nextval('quorate_lock_fence')
        else 0
      end
      when 'lock-shared' then case
        when pg_try_advisory_lock_shared(id) then nextval('quorate_lock_fence')
        else 0
      end
      when 'unlock' then pg_advisory_unlock(id)::int
      when 'unlock-shared' then pg_advisory_unlock_shared(id)::int
      else 1
    end
  end as result
from
  asynchronous_commit,
  unnest($1::text[], $2::bigint[]) as t (kind, id)`,
  'session-begin.postgres': `-- The first session after a crash or failover takes the fences above all that were given: by more than a server that
-- lagged can have missed, and where one crash follows another, by the clock.
with
  first_since_crash as (
    insert into quorate_lock_since_crash values (1)
    on conflict do nothing
    returning id
  )
select
  set_config('synchronous_commit', 'on', true),
  setval('quorate_lock_fence', greatest(
    nextval('quorate_lock_fence') + 4294967296,
    (extract(epoch from clock_timestamp()) * 1000000)::bigint
  ))
from
  first_since_crash`,
} as const;
