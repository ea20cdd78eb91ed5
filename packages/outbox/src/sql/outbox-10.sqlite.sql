-- See outbox-10.postgres.sql.
create index outbox_key_block_until on outbox_key_block (partition, until)
