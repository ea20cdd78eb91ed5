-- Parameter: relays whose processes have ended. Their partitions are free at once, and their claims too, because the name
-- changes. The row stays for an hour, as that of any relay that did not leave.
with ended as (
  update outbox_relay set owner = owner || ' (ended)', lease_until = clock_timestamp(), process = null
  where owner = any ($1::text[])
)
update outbox_partition set owner = null, lease_until = '-infinity' where owner = any ($1::text[])
