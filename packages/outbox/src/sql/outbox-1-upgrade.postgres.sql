-- From outbox-1-earlier to outbox-1. Publishers and relays of the earlier release keep working.
alter table outbox_settings add column notify_until timestamptz not null default '-infinity';
alter table outbox_relay add column process text;
alter table outbox_dead drop constraint outbox_dead_pkey, add primary key (partition, seq, id);
