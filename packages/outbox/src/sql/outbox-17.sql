-- The report of each running relay: JSON with its topics and their running handlers; see docs/reference/formats.md.
create table outbox_worker (owner text primary key, report text not null, expires_at bigint not null);

-- Each topic is counted by itself, so that the backlog of one does not hide another.
create index outbox_scheduled_topic on outbox_scheduled (topic, deliver_at);

create index outbox_dead_topic on outbox_dead (topic)
