-- Stores an outcome unless one is stored, and returns the stored one.
-- A decision is durable before anybody follows it, also where `synchronous_commit` is off. A stored one is written again,
-- so that this waits for a synchronous standby: a commit whose wait was cancelled is visible before the standby has it.
insert into tx_decision (id, outcome, receipts, completed_at)
select $1::text, $2::text, $3::json, case when $2::text = 'abort' then clock_timestamp() end
where coalesce(
  case when current_setting('synchronous_commit') = 'off' then set_config('synchronous_commit', 'on', true) end,
  'on'
) = 'on'
on conflict (id) do update set outcome = tx_decision.outcome
returning outcome
