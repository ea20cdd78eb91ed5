-- A row that is locked, as by a signal in a transaction that is still open, is skipped and reported: waiting for it would
-- hold up the whole batch.
with given as (
  select *
  from unnest(
    $1::text[], $2::bigint[], $3::text[], $4::text[], $5::text[], {states}, $7::text[], $8::integer[], $9::float8[],
    $10::integer[], $11::text[], $12::integer[], $13::text[], $14::text[], $15::text[], $16::text[], $17::text[], $18::text[],
    $19::text[], $20::text[], $21::text[]
  ) with ordinality as u (
    id, fence, why, status, reason, state, error, attempts, delay_ms, mail_count, limit_key, page, steps,
    owner, confirmed_status, confirmed_state, unanswered_status, unanswered_state, last_message, ended, server, at
  )
), held as materialized (
  select id from saga_instance where id = any ($1::text[]) for no key update skip locked
), stored as (
  update saga_instance s
  set status = u.status,
    reason = u.reason,
    state = u.state::json,
    error = u.error,
    attempts = u.attempts,
    next_run_at = clock_timestamp()
      -- A message that the writer does not know yet ends the pause before it begins.
      + case when u.why = 'retry' and (s.mail_count > u.mail_count or s.nudged = 1) then 0 else u.delay_ms end
      * interval '1 millisecond',
    queued = case when u.limit_key is null then s.queued else 1 end,
    limit_key = coalesce(u.limit_key, s.limit_key),
    lease_owner = case when u.why = 'decision' then s.lease_owner end,
    decided_at = case when u.why = 'decision' then clock_timestamp() else s.decided_at end,
    ended_at = case when u.why = 'end' then clock_timestamp() end
  from given u
  -- The rows must be found by primary key. A plain `ended_at is null` lets the planner scan all of saga_instance_due, which
  -- it takes for small although it is full of dead entries: 2.6 ms instead of 0.35 ms for 16 rows. PostgreSQL 19 sees through a
  -- coalesce, but not through a `case`.
  where s.id = any (array(select id from held)) and s.id = u.id and s.fence = u.fence
    and case when s.ended_at is null then true else false end
    -- A cancellation that the writer does not know yet keeps a saga from completing.
    and not ({yieldsToCancel} and s.mail_count > u.mail_count and strpos(s.mail, '"cancel"') > 0)
    -- The database still has all that the writer remembers: see `Basis`. The coalesce keeps these out of the join's keys.
    and coalesce(
      s.lease_owner = u.owner and (u.server is null or u.server = {history})
      and (s.status, encode(sha256(convert_to(s.state::text, 'UTF8')), 'hex'))
        in ((u.confirmed_status, u.confirmed_state), (u.unanswered_status, u.unanswered_state))
      and s.mail_count >= u.mail_count and strpos(s.mail, u.last_message) > 0
      and (u.ended is null or not exists (
        select from json_array_elements_text(u.ended::json) as child (id)
        where (select c.ended_at is null from saga_instance c where c.id = child.id)
      )),
      false
    )
  -- The position and not the id: a batch may also hold the write of a former run of the same instance.
  returning u.at, case when s.mail_count > u.mail_count then {newMail} end as mail, u.id, u.page, u.steps
), paged as (
  -- A write that got no answer may have left a page of this number.
  insert into saga_instance_page (id, page, steps)
  select id, page, steps from stored where page is not null
  on conflict (id, page) do update set steps = excluded.steps
)
select at::integer as at, mail, 0 as locked from stored
union all
select u.at::integer, null, 1
from given u
where u.id not in (select id from held)
  and (select s.fence = u.fence and s.ended_at is null from saga_instance s where s.id = u.id)
union all
select u.at::integer, news.mail, 1
from given u,
  lateral (
    select {newMail} as mail from saga_instance s
    where s.id = u.id and s.fence = u.fence and case when s.ended_at is null then true else false end and s.mail_count > u.mail_count
    limit 1
  ) news
where {yieldsToCancel} and u.id in (select id from held) and u.at not in (select at from stored)
