-- The report of each running coordinator: JSON with its definitions and their versions; see docs/reference/formats.md.
create table saga_instance_worker (owner text primary key, report text not null, expires_at bigint not null);

-- Counts the instances of a definition that are stuck or have failed. No other instance has an entry.
create index saga_instance_trouble on saga_instance (status, definition)
where status = 'stuck' or status = 'compensated' or status = 'cancelled'
