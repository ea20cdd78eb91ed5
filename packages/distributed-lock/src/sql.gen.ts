// Written by `npm run embed` from src/sql/. Edit those files.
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
  'lease-free.postgres': `-- Frees rows that are still as given, and returns their places in the lists, from 1 on. Parameters, each a list: the keys
-- in hex, their fences and their states. Locked rows are skipped.
update quorate_lock l
set
  fence = l.fence + 1,
  state = '',
  changed_at = clock_timestamp()
from
  unnest($1::text[], $2::bigint[], $3::text[]) with ordinality as a (hex, fence, state, n),
  lateral (
    select key
    from quorate_lock
    where key = decode(a.hex, 'hex') and fence = a.fence and state = a.state
    for update skip locked
  ) held
where
  l.key = held.key
returning
  a.n::int as n`,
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
for share
on conflict do nothing`,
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
  'lease-take.postgres': `-- Grants locks that nobody holds, and reads their rows as they were before. Parameters, each a list: the keys in hex, the
-- highest fence that this client has seen, the text before the new state's end of lease and fence, the lease in ms, and
-- the text after them.
--
-- It waits only for other inserts, in the order of keys and before it locks a row. Locked rows are skipped.
with
  seen as materialized (
    select
      a.*,
      decode(a.hex, 'hex') as key,
      l.fence,
      l.state,
      f.fence as floor,
      (extract(epoch from clock_timestamp()) * 1000)::double precision as now_ms
    from
      unnest($1::text[], $2::bigint[], $3::text[], $4::bigint[], $5::text[]) with ordinality as a (hex, least_fence, head, lease_ms, tail, n)
      join quorate_lock_floor f on f.id = 1
      -- The limit keeps this a lookup for each key.
      left join lateral (select fence, state from quorate_lock where key = decode(a.hex, 'hex') limit 1) l on true
  ),
  claim as (
    select
      key,
      fence as fence_before,
      floor,
      greatest(fence, floor) + 1 as fence,
      head || (ceil(now_ms)::bigint + lease_ms)::text || ',' || (greatest(fence, floor) + 1)::text || tail as state
    from
      seen
    where
      coalesce(state, '') = ''
      and greatest(fence, floor) >= least_fence
  ),
  inserted as (
    insert into quorate_lock (key, fence, state)
    select key, fence, state
    from claim
    where
      fence_before is null
      and floor = (select fence from quorate_lock_floor where id = 1 for share skip locked)
    order by key
    on conflict do nothing
    returning key, state
  ),
  updated as (
    update quorate_lock l
    set
      fence = claim.fence,
      state = claim.state,
      changed_at = clock_timestamp()
    from
      claim,
      lateral (select key from quorate_lock where key = claim.key and fence = claim.fence_before for update skip locked) free
    where
      l.key = free.key
      and (select count(*) from inserted) >= 0
    returning l.key, l.state
  )
select
  seen.fence,
  seen.state,
  seen.floor,
  seen.now_ms,
  taken.state as taken
from
  seen
  left join (select * from inserted union all select * from updated) taken on taken.key = seen.key
  and starts_with(taken.state, seen.head)
order by
  seen.n`,
  'lease-tell.postgres': `with written as (
  update quorate_lock
  set
    fence = $3,
    state = $4,
    changed_at = clock_timestamp()
  where
    key = $1
    and fence = $2
  returning 1
)
select
  pg_notify(t.channel, t.payload)
from
  written,
  unnest($5::text[], $6::text[]) as t (channel, payload)`,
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
  and fence = $2`,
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
