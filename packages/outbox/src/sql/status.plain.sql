select
  (select count(*) from outbox_message) as pending,
  (select coalesce({now} - min(created_at), 0) from outbox_message) as oldest_ms,
  (select count(*) from outbox_scheduled) as scheduled,
  (select count(*) from outbox_key_block where until > {now} and reason <> 'waits for a limit'
    and reason not like 'a handler runs in %') as blocked_keys,
  (select count(*) from outbox_dead) as dead,
  (select partitions from outbox_settings) as partitions,
  (select count(*) from outbox_partition where lease_until > {now}) as leased_partitions
