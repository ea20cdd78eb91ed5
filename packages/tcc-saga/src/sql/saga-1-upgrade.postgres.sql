-- From 001-saga-earlier to 001-saga. A coordinator of the earlier release can neither claim nor write an instance afterwards.
alter table saga_instance rename column branches to state;

alter table saga_instance
  -- As text, because JSON functions refuse \u0000.
  alter column state type json using ('{"branches":' || state::text || '}')::json,
  add column shape text not null default '',
  add column deadline_ms double precision,
  add column mail text not null default '',
  add column mail_count integer not null default 0,
  alter column deadline_at drop not null,
  drop constraint saga_instance_status_check,
  add constraint saga_instance_status_check check (status in (
    'trying', 'confirming', 'cancelling', 'confirmed', 'cancelled',
    'running', 'compensating', 'stuck', 'completed', 'compensated'
  ));

update saga_instance set deadline_ms = round(extract(epoch from deadline_at - created_at) * 1000);

alter table saga_instance alter column shape drop default, alter column deadline_ms set not null;
